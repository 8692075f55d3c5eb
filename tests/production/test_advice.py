"""Something gets ill. The operator pastes the first fix of `status`, and production is well."""

from __future__ import annotations

import re
import shlex
import time

import httpx
import pytest

from tests.production.operator import NODES, OPS, Operator
from tests.production.user import User

pytestmark = [pytest.mark.cluster, pytest.mark.long]


def advice(operator: Operator) -> list[str]:
    said = operator.run(*OPS, "status").text
    print(said)
    return re.findall(r"(?m)^ +fix +(.*)", said)


def follow(operator: Operator, user: User, *, for_seconds: int = 0) -> None:
    """The fix must be the same for so many seconds."""
    until, (fix, *_) = time.monotonic() + for_seconds, advice(operator)
    while time.monotonic() < until:
        time.sleep(15)
        assert advice(operator)[0] == fix
    yes = [] if fix.startswith("kubectl") else ["--yes", "--stack=rehearsal"]
    print(operator.must(*shlex.split(fix.replace("python", OPS[0])), *yes))
    user.soon(lambda: operator.run(*OPS, "status").code == 0)
    assert fix not in advice(operator)


@pytest.mark.parametrize("lost", [1, 2])
def test_lost_servers(operator: Operator, user: User, lost: int) -> None:
    keys = operator.output("kubeconfig-operator")
    for name in NODES[-lost:]:
        operator.rehearsal("lose", "server", name)
    assert "has no server" in operator.run(*OPS, "nodes", "replace", NODES[-1], "--yes").err
    follow(operator, user, for_seconds=70)
    assert operator.ready_nodes() == NODES
    assert operator.refusal(keys) == "", "the cluster keeps its keys"


def test_a_server_that_is_switched_off(operator: Operator, user: User) -> None:
    server = f"{operator.led()['HCLOUD_ENDPOINT']}/servers/{operator.servers()[NODES[1]]['id']}"
    login = {"Authorization": "Bearer any"}
    httpx.post(f"{server}/actions/poweroff", headers=login).raise_for_status()
    follow(operator, user)


@pytest.mark.parametrize(
    "by_hand",
    [
        "scale deploy/api --replicas=0",
        "delete deploy/worker",
        "delete ingress --all",
        "rollout pause deploy/api",
        "cordon honeydue-2",
    ],
)
def test_a_change_by_hand(operator: Operator, user: User, by_hand: str) -> None:
    operator.must("kubectl", "-n", "honeydue", *by_hand.split())
    time.sleep(3)  # until Traefik knows it
    follow(operator, user)


def test_a_release_that_is_broken_behind_its_health_check(operator: Operator, user: User) -> None:
    operator.rehearsal("behave", "api", "answers-500")
    print(operator.must(*OPS, "deploy", "--yes"))
    operator.rehearsal("behave", "api", "ok")
    assert {user.ask("api.honeydue.test", path="/api/tasks").status_code for _ in range(20)} == {
        500
    }
    follow(operator, user)


@pytest.mark.parametrize("then_pulumi_up", [False, True])
def test_a_crashing_release_whose_terminal_was_killed(
    operator: Operator, user: User, then_pulumi_up: bool
) -> None:
    """Pulumi's state still has the old api. `pulumi up` does not see that, and clears the list of
    pending operations."""
    operator.rehearsal("behave", "api", "crashes")
    operator.kill_at("CrashLoopBackOff", *OPS, "deploy", "--yes")
    operator.rehearsal("behave", "api", "ok")
    if then_pulumi_up:
        operator.run("pulumi", "cancel", "--yes")
        operator.up()
    follow(operator, user, for_seconds=30)
