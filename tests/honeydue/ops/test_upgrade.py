"""Test `ops` on what other versions have stored.

`OLD` is a history that began in version 3.6, and that 4.0.0 has upgraded.
tests/e2e runs the real previous version and its upgrade on a cluster.
"""

from __future__ import annotations

import json
from typing import Final

import pytest
from werkzeug.wrappers import Response

from honeydue.health.findings import Finding, Kind
from honeydue.release.history import store
from honeydue.release.history.upgrade import FORMAT
from honeydue.release.report.next_steps import Situation, next_steps
from rehearsal.home import REPOSITORY
from tests.honeydue.ops.status import faults
from tests.support.advice import render_tracks
from tests.support.fake_production import FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.fake_pulumi import resource, secret, secure
from tests.support.fake_switch import SWITCH, Damaged
from tests.support.histories import with_last

OLD: Final = json.loads((REPOSITORY / "tests/support/upgraded_history.json").read_text())
MARKER: Final = "configmaps/database-switch"


@pytest.fixture
def program(prod: FakeProduction) -> FakeProgram:
    """Provide that production, with its stack file."""
    prod.pulumi.forget(store.STASH)
    log = OLD["log"] | {"secrets": secret(OLD["log"]["secrets"])}
    infrastructure = secret(json.dumps(OLD["infrastructure"]))
    prod.pulumi.resources += [
        resource(store.STASH, store.LOG, {"input": log}, id="1"),
        resource(store.STASH, "infrastructure", {"input": infrastructure}, id="2"),
    ]
    history = prod.stack.history()
    for release in history.releases.values():
        prod.push(release)
    for host in ("myhoneydue.com", "admin.myhoneydue.com"):
        prod.network.apps[host] = Response("healthy")
    settings = history.release_of(history.revision(3)).settings
    secrets = {name: secure(value) for name, value in settings["honeydue:secrets"].items()}
    prod.edit(settings | {"honeydue:secrets": secrets})
    return FakeProgram(prod)


def advice(program: FakeProgram) -> str:
    finding = Finding("api", "fails", "a cause", kind=Kind.RELEASE, service="api")
    return render_tracks(next_steps(Situation(program.history, [finding])))


def test_the_old_revisions_are_listed_and_a_deploy_follows_them(
    prod: FakeProduction, program: FakeProgram
) -> None:
    assert prod.ops("releases") == 0
    assert "9999999" in prod.output
    assert program.plan_of_the_file().diff.restarts == ["worker", "redis"], "as the changelog says"
    program.edit({"environment.NEW": "1"})
    assert prod.ops("deploy --settings-only --yes") == 0
    assert program.history.revision(4).images == program.history.revision(2).images
    assert prod.ops("rollback --yes") == 0


def test_only_the_code_of_an_old_revision_can_return(
    prod: FakeProduction, program: FakeProgram
) -> None:
    assert "ops rollback" not in advice(program), "revision 2 has the same code"

    for command in ("rollback --yes", "rollback 1 --yes"):
        prod.refuses(command, "ops rollback 1 --code-only")
    assert prod.ops("rollback 1 --code-only --yes") == 0
    history = program.history
    assert history.revisions[-1].images == history.revision(1).images
    assert program.running("services.api.egress") == [587]
    assert prod.setting("honeydue:services.admin.build.args.NEXT_PUBLIC_API_URL")
    pending = program.plan_of_the_file().diff.changes
    assert all(".build.args" in path for path in pending), "only today's arguments are not built"


def test_an_upgrade_that_failed_in_4_0_can_be_finished(
    prod: FakeProduction, program: FakeProgram
) -> None:
    prod.set_history(with_last(program.history, status="failed"))
    prod.refuses("rollback --yes", "does not know honeydue:database.maxConnections")
    program.up({"release": "bbbbbbb"})
    assert "ops rollback 2 --code-only" in advice(program)


@pytest.fixture
def newer(prod: FakeProduction) -> FakeProduction:
    """Provide a production that a later version has deployed."""
    prod.pulumi.forget(store.STASH)
    log = {"input": {"format": FORMAT + 1}}
    prod.pulumi.resources.append(resource(store.STASH, store.LOG, log, id="1"))
    return prod


@pytest.mark.parametrize(
    "command",
    ["deploy --settings-only --yes", "rollback --yes", "repair --yes", "releases", "status"],
)
def test_a_newer_history_is_refused(newer: FakeProduction, command: str) -> None:
    newer.refuses(command, "a newer version of this program")


def test_a_dead_node_leaves_dns_despite_a_newer_history(newer: FakeProduction) -> None:
    """Invariant 41."""
    newer.lose("honeydue-2")
    assert newer.ops("rebuild --yes") == 4
    assert "honeydue-2" not in newer.in_dns()
    assert "a newer version of this program" in newer.output


@pytest.fixture
def switching(prod: FakeProduction, monkeypatch: pytest.MonkeyPatch) -> Damaged:
    """Provide a switch that 4.1.0 began, and that was killed after its rename. 4.0.0's is alike."""
    monkeypatch.chdir(prod.folder)
    damaged = Damaged(prod)
    damaged.kill_at("rename")
    prod.set_history(damaged.program.history.model_copy(update={"switch": None}))
    stored = REPOSITORY / "tests/support/stored/cluster/database-switch.json"
    prod.cluster.others[MARKER] = json.loads(stored.read_text())
    return damaged


@pytest.mark.parametrize(
    "command",
    [
        "deploy --settings-only --yes --allow-danger",
        "rollback --yes",
        "repair --yes",
        "rebuild --new-keys --allow-danger --yes --stack prod",
        "run api -- migrate",
        "restart api",
        "status",
        SWITCH,
        "database switch --force-end --allow-danger --yes",
    ],
)
def test_a_switch_of_4_1_is_refused_with_the_version_that_can_finish_it(
    prod: FakeProduction, switching: Damaged, command: str
) -> None:
    prod.refuses(command, "finish it with version 5.1.0 (commit 2c7cdfb4)")
    assert "deploy" not in switching.events
    assert MARKER in prod.cluster.others


def test_status_does_not_take_a_refused_request_for_a_switch_of_4_1(prod: FakeProduction) -> None:
    faults.forbidden(MARKER)(prod)
    assert prod.ops("status") != 0
    assert "the database switch: could not be checked" in prod.output
    assert "switch unfinished" not in prod.output


@pytest.mark.usefixtures("switching")
def test_a_dead_node_leaves_dns_despite_a_switch_of_4_1(prod: FakeProduction) -> None:
    prod.lose("honeydue-2")
    assert prod.ops("rebuild --yes") == 4
    assert "honeydue-2" not in prod.in_dns()


def test_a_switch_of_4_1_is_over_if_4_2_has_started_the_services_since(
    prod: FakeProduction, switching: Damaged
) -> None:
    prod.set_history(with_last(switching.program.history, time="2027-02-01T00:00:00+00:00"))
    assert prod.ops("rollback --dry-run") == 0
