"""Breaks production, and checks that the first fix printed by `ops status` restores it."""

from __future__ import annotations

import re
import shlex
import time

import httpx
import pytest

from tests.e2e.setups import (
    rehearse,
)
from tests.support.actions import (
    KUBECTL,
    ROLLBACK,
    SET,
    UP,
    available,
    output_of,
    paste,
    set_commit,
)
from tests.support.operator import NODES, OPS, STACK_FILE, Operator
from tests.support.user import User

pytestmark = [pytest.mark.cluster, pytest.mark.long, pytest.mark.production(setup=rehearse)]


def advice(operator: Operator) -> list[str]:
    output = operator.run(*OPS, "status").text
    print(output)
    return re.findall(r"(?m)^ +fix +(.*)", output)


def follow(operator: Operator, user: User, *, for_seconds: int = 0) -> None:
    """Check that the first fix stays the same for `for_seconds`, then run it and await recovery."""
    until, (fix, *_) = time.monotonic() + for_seconds, advice(operator)
    while time.monotonic() < until:
        time.sleep(15)
        assert advice(operator)[0] == fix
    yes = [] if fix.startswith("kubectl") else ["--yes", "--stack=rehearsal"]
    print(operator.must(*shlex.split(re.sub("^ops", shlex.join(OPS), fix)), *yes))
    user.soon(lambda: operator.run(*OPS, "status").code == 0)
    assert fix not in advice(operator)


@pytest.mark.parametrize("lost", [1, 2])
def test_advice_for_lost_servers_works(operator: Operator, user: User, lost: int) -> None:
    keys = operator.output("kubeconfig-operator")
    for name in NODES[-lost:]:
        operator.rehearsal("lose", "server", name)
    assert (
        "no longer has the server" in operator.run(*OPS, "nodes", "replace", NODES[-1], "--yes").err
    )
    follow(operator, user, for_seconds=70)
    assert operator.ready_nodes() == NODES
    assert operator.refusal(keys) == "", "the cluster keeps its keys"


def power_off(operator: Operator, node: str) -> None:
    endpoint = operator.rehearsal_environment()["HCLOUD_ENDPOINT"]
    server = f"{endpoint}/servers/{operator.servers()[node]['id']}"
    credentials = {"Authorization": "Bearer any"}
    httpx.post(f"{server}/actions/poweroff", headers=credentials).raise_for_status()


def test_advice_for_a_switched_off_server_works(operator: Operator, user: User) -> None:
    power_off(operator, NODES[1])
    follow(operator, user)


@pytest.mark.parametrize("adviser", ["rebuild", "status"])
def test_advice_for_a_switched_off_server_keeps_the_secret_of_a_failed_deploy(
    operator: Operator, user: User, adviser: str
) -> None:
    good = operator.settings()["honeydue:release"]
    operator.must(*SET, "--secret", "honeydue:secrets.B2_APP_KEY", typed=f"rotated-for-{adviser}")
    set_commit(operator, "admin", "crashes")
    operator.behave("admin", "ok")
    output_of(operator, *UP, code=1)
    rotated = secret_of_api(operator)
    power_off(operator, NODES[1])
    refusal = output_of(operator, *OPS, "rebuild", "--yes", code=4)
    if adviser == "rebuild":
        paste(operator, "first run: (.*)", refusal)
        paste(operator, "ops rebuild --from-file", refusal)
    else:
        assert advice(operator)[0] == "ops rollback"
        paste(operator, "ops rollback .*--code-only.*", output_of(operator, *ROLLBACK, code=1))
        follow(operator, user)  # The node is still out of DNS.
    user.soon(lambda: operator.run(*OPS, "status").code == 0)
    assert operator.settings()["honeydue:release"] == good
    assert secret_of_api(operator) == rotated


def test_advice_for_a_release_that_cannot_be_scheduled_includes_a_rollback(
    operator: Operator,
) -> None:
    operator.must(*SET, "honeydue:services.worker.cpu", "64000m")
    operator.kill_at("Pending", *OPS, "deploy", "--yes", operator.settings()["honeydue:release"])
    assert "ops rollback" in advice(operator)
    refusal = output_of(operator, *ROLLBACK, "--code-only", code=1)
    paste(operator, "ops rollback .*--allow-danger", refusal)
    operator.must(*OPS, "status")


def test_advice_to_keep_a_manual_scale_works_after_a_failed_canary(operator: Operator) -> None:
    good = operator.settings()["honeydue:release"]
    operator.behave("api", "crashes")
    assert operator.run(*OPS, "deploy", "--yes", "--no-rollback").code
    operator.behave("api", "ok")
    operator.must(*KUBECTL, "scale", "deploy/api", "--replicas=4")
    paste(operator, "to keep it instead, run `(.*)`", operator.run(*OPS, "status").text)
    operator.must(*OPS, "deploy", good, "--yes")
    assert available(operator, "api") == 4
    operator.must(*SET, "honeydue:services.api.replicas", "3")
    operator.up()


@pytest.mark.parametrize(
    "manual_change", ["delete ingress --all", "rollout pause deploy/api", "cordon honeydue-2"]
)
def test_advice_for_a_manual_change_works(
    operator: Operator, user: User, manual_change: str
) -> None:
    operator.must("kubectl", "-n", "honeydue", *manual_change.split())
    time.sleep(3)  # Wait for Traefik to see the change.
    follow(operator, user)


def test_advice_for_a_release_that_is_broken_behind_its_health_check_works(
    operator: Operator, user: User
) -> None:
    operator.behave("api", "answers-500")
    print(operator.must(*OPS, "deploy", "--yes"))
    operator.behave("api", "ok")
    assert {
        user.request("api.honeydue.test", path="/api/tasks").status_code for _ in range(20)
    } == {500}
    follow(operator, user)


def test_advice_for_a_killed_crashing_release_works(operator: Operator, user: User) -> None:
    operator.behave("api", "crashes")
    operator.kill_at("CrashLoopBackOff", *OPS, "deploy", "--yes")
    operator.behave("api", "ok")
    follow(operator, user, for_seconds=30)


def secret_of_api(operator: Operator) -> str:
    return str(
        re.findall(r"honeydue-secrets-\w+", operator.must(*KUBECTL, "describe", "deploy/api"))[0]
    )


def test_advice_for_a_secret_rotation_that_kubectl_has_undone_works(
    operator: Operator, user: User
) -> None:
    operator.must("pulumi", "refresh", "--yes")
    operator.must(*OPS, "status")
    old, rotate = secret_of_api(operator), (*SET, "--secret", "honeydue:secrets.TRIAL")
    operator.must(*rotate, typed="a-rotated-secret")
    operator.up()
    operator.must(*KUBECTL, "rollout", "undo", "deploy/api")
    assert secret_of_api(operator) == old
    assert operator.run(*OPS, "status").code == 1
    operator.must("pulumi", "refresh", "--yes")
    assert operator.run(*OPS, "status").code == 1, "a refresh does not hide it"
    follow(operator, user)
    assert secret_of_api(operator) != old


def test_a_rollback_after_kubectl_has_undone_the_release_does_not_bring_it_back(
    operator: Operator,
) -> None:
    before = operator.settings()["honeydue:release"]
    operator.behave("api", "ok", "63")
    operator.must(*OPS, "deploy", "--yes")
    operator.must(*KUBECTL, "rollout", "undo", "deploy/api")
    assert "manual change to api" in operator.run(*OPS, "rollback", "--yes").text
    assert f"({before})." in operator.must(*OPS, "rollback", "--yes", "--allow-danger")
    operator.must(*OPS, "status")


def test_pulumi_up_reverts_the_settings_of_a_killed_deploy(operator: Operator) -> None:
    file = operator.checkout / STACK_FILE
    before = file.read_text()
    operator.must(*SET, "honeydue:environment.EMAIL_PORT", "578")
    operator.kill_at(
        "api: canary:", *OPS, "deploy", operator.settings()["honeydue:release"], "--yes"
    )
    file.write_text(before)
    operator.run("pulumi", "cancel", "--yes")
    operator.up()
    assert "unfinished" not in operator.must(*OPS, "status")


@pytest.mark.parametrize("then", ["deploy", "killed rollback"])
def test_a_killed_deploy_can_be_resumed_or_rolled_back(operator: Operator, then: str) -> None:
    old = operator.settings()["honeydue:release"]
    new = operator.behave("api", "ok", str(100 + len(then)))
    operator.kill_at("api: canary:", *OPS, "deploy", "--yes")
    status = operator.run(*OPS, "status").text
    assert f"the release of {new}: unfinished" in status
    assert "pulumi up" not in status
    if then == "deploy":
        assert f"ops deploy {new}" in operator.run(*OPS, "repair", "--yes").err
    if then == "killed rollback":
        operator.kill_at("api: ", *OPS, "rollback", "--yes")
    print(operator.must(*OPS, then.removeprefix("killed "), "--yes"))
    assert operator.settings()["honeydue:release"] == (old if "rollback" in then else new)
    assert "unfinished" not in operator.must(*OPS, "status")
    assert operator.changes() == {}
