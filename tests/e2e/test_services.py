"""Replays changes from honeyDue's real history under traffic, using only the services config."""

from __future__ import annotations

import re
from typing import Any, Final

import pytest

from tests.e2e.setups import (
    one_large_node,
)
from tests.support.actions import (
    DEPLOY,
    KUBECTL,
    ROLLBACK,
    SERVICES,
    change,
    commit_web,
    output_of,
    templates,
)
from tests.support.operator import OPS, Operator
from tests.support.user import User

AGENT: Final = {
    "image": f"victoriametrics/vmagent:v1.130.0@sha256:{'1f' * 32}",
    "calls": ["api"],
    "readsPods": True,
    "files": {"/etc/vmagent/scrape.yaml": {"text": "scrape_configs: []\n"}},
}
CHANGES: Final[dict[str, dict[str, Any]]] = {
    "web": {
        "web": {"build": {"path": "../web"}, "port": 3000, "hosts": ["app"], "calls": ["api"]},
    },
    "agent": {"agent": AGENT},
    "migration": {"api": {"preDeploy": ["migrate", "up"]}},
    "files": {"api": {"files": {"/etc/honeydue/secrets": {"secrets": "all"}}}},
    "wishes": {
        "api": {"replicas": 4, "hosts": ["api", "@", "www"]},
        "worker": {"environment": {"FEATURE_SMS_ENABLED": "true"}},
        "cleanup": {"extends": "api", "command": ["cleanup"], "schedule": "0 3 * * *"},
    },
}


def with_all_changes(operator: Operator) -> None:
    for services in CHANGES.values():
        change(operator, services)
    build = {"path": "../web", "commit": commit_web(operator, "first")}
    change(operator, {"web": {"build": build}})
    one_large_node(operator, api_replicas=4)


pytestmark = [pytest.mark.cluster, pytest.mark.long, pytest.mark.production(setup=with_all_changes)]


@pytest.mark.production(setup=one_large_node)
@pytest.mark.parametrize("names", ["web", "agent migration files wishes"])
def test_a_services_change_is_deployed_and_rolled_back_without_downtime(
    operator: Operator, names: str
) -> None:
    commit_web(operator, names)
    services, pods = operator.settings()[SERVICES], templates(operator)
    records = operator.fake_state("cloudflare")["records"].keys()
    only = ("--service", "web") if names == "web" else ()
    with User(operator).requesting_continuously() as responses:
        for name in names.split():
            change(operator, CHANGES[name])
        output_of(operator, *DEPLOY, *only)
        assert templates(operator) != pods
        output_of(operator, *ROLLBACK, "--allow-danger")  # The rollback removes a host.
    assert [response for response in responses if response[1] != 200] == []
    assert (operator.settings()[SERVICES], templates(operator)) == (services, pods)
    assert operator.fake_state("cloudflare")["records"].keys() == records
    assert operator.changes() == {}


def test_production_with_all_changes_is_rebuilt_from_nothing(operator: Operator) -> None:
    operator.rehearsal("lose", "everything")
    operator.run("pulumi", "stack", "init", "rehearsal")
    assert "preDeploy" in output_of(operator, *OPS, "rebuild", "--yes", "--stack", "rehearsal")
    status = output_of(operator, *OPS, "status")
    for line in (
        "api +4 of 4",
        "agent +1 of 1",
        "cleanup +no successful",
        "app.honeydue.test/ +200",
    ):
        assert re.search(line, status)
    assert operator.changes() == {}


def test_a_failed_migration_changes_no_deployment_and_is_tried_again(operator: Operator) -> None:
    pods = templates(operator)
    operator.behave("api", "job-fails")
    for _ in range(2):
        assert '| ERROR: relation "reminders"' in output_of(operator, *DEPLOY, code=3)
        assert templates(operator) == pods
    assert operator.changes() == {}, "the next `up` does not migrate with the old image"


def test_a_rollback_waits_for_the_migration_of_a_killed_deploy_and_runs_none(
    operator: Operator,
) -> None:
    good = operator.settings()["honeydue:release"]
    operator.behave("api", "slow", "900")
    operator.kill_at("preDeploy of api is running |", *DEPLOY)
    operator.run("pulumi", "cancel", "--yes")
    with operator.terminal(*ROLLBACK, good) as terminal:
        rolled_back = terminal.wait_for("waiting: api-pre-deploy-")
        operator.must(*KUBECTL, "delete", "job", "-l", "app.kubernetes.io/name=api-pre-deploy")
        rolled_back += terminal.wait_for("Production runs")
        assert terminal.process.wait(300) == 0
    assert re.search(r"waiting: api-pre-deploy-\w+ is running", rolled_back)
    assert "preDeploy of api is running" not in rolled_back
    assert operator.changes() == {}


def test_another_repository_is_released_and_rolled_back(operator: Operator) -> None:
    first = templates(operator)
    operator.behave("api", "ok")
    commit_web(operator, "second")
    output_of(operator, *DEPLOY, "--service", "web")
    assert [name for name, pod in templates(operator).items() if pod != first[name]] == ["web"]
    output_of(operator, *ROLLBACK, "--code-only")
    assert templates(operator) == first
    assert operator.changes() == {}
