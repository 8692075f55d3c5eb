"""No command stops or deletes a service without consent, and a stopped site is not healthy."""

from __future__ import annotations

import re
from typing import Any, Final

import pytest

from honeydue.release.report.summary import summarize
from tests.support.fake_night import Night
from tests.support.fake_production import FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.fake_pulumi import secure
from tests.support.fake_workloads import add_access_log
from tests.support.releases import PASSWORD, USERS

API: Final = "services.api"
WORKER: Final = {"build": {"target": "api"}}
JOB: Final = WORKER | {"schedule": "0 3 * * *"}


@pytest.fixture
def program(prod: FakeProduction) -> FakeProgram:
    add_access_log(prod)
    return FakeProgram(prod)


def dangers(prod: FakeProduction) -> list[str]:
    return re.findall("DANGER: (.*)", prod.output)


def test_a_stopped_site_is_not_healthy_and_the_advice_starts_it(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.up({f"{API}.replicas": 3, "services.worker": WORKER})
    program.edit({f"{API}.replicas": 0})
    assert prod.ops("deploy --settings-only --yes") == 0
    assert re.search("api +STOPPED", prod.output)
    assert "all are up" not in prod.output

    assert prod.ops("status") == 1
    assert prod.output.endswith("prod: stopped\n")
    (fix,) = (found["fix"] for found in prod.findings() if found["about"] == "api")
    assert '"verdict": "stopped"' in prod.output
    assert fix.endswith("honeydue:services.api.replicas 3 && ops deploy --settings-only")

    assert prod.ops("rebuild --yes") == 0
    assert "serving again" not in prod.output


def test_a_stopped_worker_is_named_but_the_site_is_healthy(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.edit({"services.worker": WORKER | {"replicas": 0}})
    program.edit({"services.digest": JOB | {"suspend": True}})
    assert prod.ops("deploy --settings-only --yes") == 0
    assert re.search("stopped +digest, worker\n", prod.output)
    assert "all are up" not in prod.output
    assert prod.ops("status") == 0


@pytest.mark.parametrize(
    ("path", "stopped", "running"),
    [
        (f"{API}.replicas", 0, 2),
        ("services.digest.suspend", True, None),
    ],
)
def test_a_rollback_stops_a_service_only_with_consent(
    prod: FakeProduction, program: FakeProgram, path: str, stopped: Any, running: Any
) -> None:
    program.edit({"services.digest": JOB})
    program.up({path: stopped})
    program.up({path: running, "release": "bbbbbbb"})
    prod.refuses("rollback --yes", "ops rollback 2 --code-only")
    (danger,) = dangers(prod)
    assert danger == f"{path.split('.')[1]} will be stopped"
    assert prod.ops("rollback 2 --code-only --yes") == 0
    assert program.running(path) == running


@pytest.mark.parametrize("command", ["rollback", "repair"])
def test_undoing_a_failed_start_needs_consent_while_its_pods_serve(
    prod: FakeProduction, program: FakeProgram, command: str
) -> None:
    program.up({f"{API}.replicas": 0})
    program.edit({f"{API}.replicas": 2})
    program.ends["bbbbbbb"] = "fails halfway"
    assert prod.ops("deploy bbbbbbb --yes --no-rollback") == 4
    prod.refuses(f"{command} --yes", "DANGER: api will be stopped")


def test_a_repair_stops_a_site_that_was_started_manually_only_with_consent(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch
) -> None:
    night = Night(prod, monkeypatch)
    prod.edit({"honeydue:release": night.commit(), f"honeydue:{API}.replicas": 0})
    night.pulumi_up()
    night.cluster.deployments["api"].change("kubectl", replicas=2)
    night.cluster.stamp("api")
    night.cluster.settle()

    assert night.ops("repair --yes")[0] == 1

    assert "api will be reverted: it differs in replicas (2 instead of 0)" in dangers(prod)[0]
    assert len(night.serving("api")) == 2


@pytest.mark.parametrize("command", ["rollback", "deploy --settings-only"])
def test_deleting_redis_is_dangerous(
    prod: FakeProduction, program: FakeProgram, command: str
) -> None:
    program.up({f"{API}.calls": ["redis"]})
    program.edit({f"{API}.calls": None})
    prod.refuses(f"{command} --yes", "DANGER: Redis will be deleted")


@pytest.mark.parametrize(
    ("before", "edit"),
    [
        ({f"{API}.replicas": 0}, {f"{API}.replicas": 2}),
        ({"services.digest": JOB | {"suspend": True}}, {"services.digest.suspend": None}),
        ({}, {"services.worker": WORKER, f"{API}.calls": ["redis"]}),
        ({}, {"environment.DB_HOST": "db.vendor.net", "environment.POSTGRES_DB": "app"}),
        ({}, {f"{API}.middlewares": PASSWORD, "secrets.USERS": secure(USERS)}),
    ],
)
def test_the_automatic_rollback_undoes_what_the_failed_deploy_has_added(
    prod: FakeProduction, program: FakeProgram, before: dict[str, Any], edit: dict[str, Any]
) -> None:
    program.up(before)
    program.edit(edit | {"secrets.NEW": secure("a-new-secret")})
    program.ends["bbbbbbb"] = "is killed"  # Its pods may be running.
    assert prod.ops("deploy bbbbbbb --yes") == 3
    assert not dangers(prod)
    assert ("will lose its password" in prod.output) == ("secrets.USERS" in edit)


def test_the_summary_says_that_a_public_singleton_will_be_down(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.up({f"{API}.singleton": True, "services.worker": WORKER | {"singleton": True}})
    program.up({"release": "bbbbbbb"})
    assert prod.ops("rollback --dry-run") == 0
    assert re.findall(r"(\w+) will be down until its new pod starts", prod.output) == ["api"]
    program.edit({"services.worker.memory": "1Gi"})
    assert "will be down" not in str(summarize(program.plan_of_the_file()))
    program.edit({"release": "ccccccc"})
    assert "api will be down" in str(summarize(program.plan_of_the_file()))


@pytest.mark.parametrize("today", [{"URL": "https://new.example"}, None])
def test_code_only_keeps_todays_build_arguments(
    prod: FakeProduction, program: FakeProgram, today: Any
) -> None:
    program.up({f"{API}.build.args": {"URL": "https://old.example", "OLD": "yes"}})
    program.up({f"{API}.build.args": today, "release": "bbbbbbb"})
    assert prod.ops("rollback --code-only --yes") == 0
    assert prod.setting(f"honeydue:{API}.build.args") == today
    assert program.history.revisions[-1].images == program.history.revision(2).images
    assert program.is_in_sync()
