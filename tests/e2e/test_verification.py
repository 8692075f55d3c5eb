"""The canary and the observation of a plain `pulumi up`, with requests through the real Traefik.

test_pod_network.py has a canary with real containers.
"""

from __future__ import annotations

import re
import signal
from pathlib import Path

import pytest

from tests.e2e.setups import (
    set_constant,
    shorten_waits,
    shrink,
)
from tests.support.actions import (
    KUBECTL,
    ROLLBACK,
    SET,
    UP,
    change,
    expect_a_rejected_canary,
    fails,
    objects,
    output_of,
    set_commit,
    templates,
)
from tests.support.operator import OPS, Operator
from tests.support.user import User


def three_api_pods(operator: Operator) -> None:
    shrink(operator, api_replicas=3)
    shorten_waits(operator)
    operator.edit("honeydue:verifySeconds", lambda _: "5")
    operator.edit("honeydue:database", lambda _: {"backups": False})
    operator.up()


pytestmark = [pytest.mark.cluster, pytest.mark.production(setup=three_api_pods)]


@pytest.mark.gate
def test_a_release_that_fails_behind_its_health_check_is_rejected_each_time(
    operator: Operator,
) -> None:
    set_commit(operator, "api", "answers-500")
    for _ in range(2):
        assert "DANGER" not in expect_a_rejected_canary(operator, "/api/tasks/")


@pytest.mark.long
@pytest.mark.parametrize(
    ("service", "fault", "outcome"),
    [
        ("api", "hangs", "missing"),
        ("api", "answers-401", "refused"),
        ("admin", "answers-500", "failed"),
    ],
)
def test_each_public_service_has_a_canary_for_each_outcome(
    operator: Operator, service: str, fault: str, outcome: str
) -> None:
    (operator.home / "app/api/failure.go").unlink(missing_ok=True)
    set_commit(operator, service, fault)
    expect_a_rejected_canary(operator, "/api/tasks/", service, outcome)
    (operator.home / f"app/{service}/failure.go").unlink()


@pytest.mark.parametrize("recovery", ["rollback", "up"])
@pytest.mark.long
def test_an_interrupted_canary_is_reported_and_recovered(operator: Operator, recovery: str) -> None:
    set_commit(operator, "api", "ok", str(len(recovery)))
    pods = templates(operator)
    operator.must(*SET, "honeydue:verifySeconds", "600")
    with User(operator).requesting(["/"], per_second=3):
        if recovery == "up":
            operator.kill_at("api: canary:", *UP)
            operator.must("pulumi", "cancel", "--yes")
        else:
            with operator.terminal(*UP) as terminal:
                terminal.wait_for("api: canary:")
                terminal.process.send_signal(signal.SIGINT)
                assert terminal.process.wait(300)
    assert "api: paused for a canary" in output_of(operator, *OPS, "status", code=1)
    operator.must(*SET, "honeydue:verifySeconds", "5")
    text = output_of(operator, *(UP if recovery == "up" else ROLLBACK))
    assert ("api: too little traffic to judge" in text) == (recovery == "up")
    assert (templates(operator) == pods) == (recovery == "rollback")
    assert not objects(operator, "deployments")["api"]["spec"].get("paused")


@pytest.mark.gate
def test_a_worker_that_exits_after_its_rollout_fails_and_leaves_its_log(operator: Operator) -> None:
    operator.must(*SET, "honeydue:verifySeconds", "60")
    set_commit(operator, "worker", "exits", "15")
    text = fails(operator)
    assert "worker: a new pod exited with code 1 during the observation" in text
    assert "Verification was skipped" in output_of(operator, *ROLLBACK, "--no-verify")
    file = Path(re.findall("logs and events: (.*)", text)[-1])
    assert "fatal: this commit exits after a while" in file.read_text()
    assert file.stat().st_mode & 0o077 == 0
    operator.must(*SET, "honeydue:verifySeconds", "5")
    operator.behave("worker", "ok")


@pytest.mark.long
def test_smoke_test_paths_protect_a_quiet_production(operator: Operator) -> None:
    pods = templates(operator)
    set_commit(operator, "api", "answers-500", "1")
    change(operator, {"api": {"smokeTest": ["/api/tasks/"]}})
    assert re.search("(?s)api: the canary was rejected.* failed: GET /api/tasks/", fails(operator))
    assert templates(operator) == pods
    set_commit(operator, "api", "ok", "1")
    assert re.search("the canary was promoted .* it served /api/tasks/", output_of(operator, *UP))
    change(operator, {"api": {"smokeTest": []}})


@pytest.mark.long
def test_pods_that_an_update_of_this_repository_replaces_are_verified(operator: Operator) -> None:
    set_constant(operator, "honeydue.application.pods.CALLEE_SECONDS", 21)
    text = output_of(operator, *UP)
    assert re.search("(?s)restart +api, worker\n.*A rollback cannot undo", text)
    assert "api: the canary was promoted" in text
    assert "smokeTest: [/login]" in text
    assert operator.revisions()[-1]["rerendered"] == ["api", "worker"]
    assert not operator.changes()


@pytest.mark.long
def test_a_release_passes_with_the_same_ten_percent_of_errors_as_before(operator: Operator) -> None:
    set_commit(operator, "api", "answers-500", "1")
    assert "Verification was skipped" in operator.up(HONEYDUE_NO_VERIFY="1")
    set_commit(operator, "api", "answers-500", "2")
    with User(operator).requesting(["/api/tasks/"] * 4 + ["/"] * 36, per_second=10):
        text = output_of(operator, *UP)
    assert re.search(r"Production runs .* api: \d+ requests: [1-9]\d* failed", text)
    assert "failed" in operator.revisions()[-1]["verification"]


@pytest.mark.long
def test_a_worker_that_is_stopped_during_the_canary_stays_stopped(operator: Operator) -> None:
    operator.must(*SET, "honeydue:environment.EMAIL_PORT", "2525")
    with operator.terminal(*UP) as terminal:
        terminal.wait_for("api: canary:")
        operator.must(*KUBECTL, "scale", "deploy/worker", "--replicas=0")
        terminal.wait_for("worker was changed manually during this run")
    assert objects(operator, "deployments")["worker"]["spec"]["replicas"] == 0
