"""Combines faults on the real engine, and follows the printed advice.

tests/ops/test_invariants.py does so for many more combinations, in a simulated production. These
cases show that the simulation matches the real thing.
"""

from __future__ import annotations

import os
import re
import shutil
import signal
import time

import httpx
import pytest

from rehearsal.home import Home
from tests.e2e.setups import one_node_with_a_migration, three_nodes
from tests.support.actions import (
    DEPLOY,
    KUBECTL,
    ROLLBACK,
    SET,
    UP,
    available,
    output_of,
    paste,
    set_commit,
    templates,
)
from tests.support.operator import NODES, OPS, STACK_FILE, Operator
from tests.support.user import User

pytestmark = [pytest.mark.cluster, pytest.mark.production(setup=one_node_with_a_migration)]

SETTINGS_ONLY = (*DEPLOY, "--settings-only")


def status(operator: Operator) -> str:
    print(text := operator.run(*OPS, "status").text)
    return text


def follow(operator: Operator, user: User, expected: str) -> None:
    """Run the first fix that `ops status` prints, and wait until production is healthy."""
    fix = re.findall(r"(?m)^ +fix +(.*)", status(operator))[0]
    assert fix == expected
    paste(operator, ".+", fix)
    user.soon(lambda: operator.run(*OPS, "status").code == 0)


def api_image(operator: Operator) -> str:
    return str(templates(operator)["api"]["spec"]["containers"][0]["image"])


@pytest.mark.gate
def test_a_repair_applies_no_release_setting_and_settings_only_no_commit(
    operator: Operator, user: User
) -> None:
    good, pods = operator.settings()["honeydue:release"], templates(operator)
    set_commit(operator, "worker", "crashes")
    operator.behave("worker", "ok")
    operator.must(*SET, "honeydue:services.admin.environment.TRIAL", "on")
    operator.must(*KUBECTL, "scale", "deploy/admin", "--replicas=0")
    follow(operator, user, "ops repair")
    assert (templates(operator), available(operator, "admin")) == (pods, 1)
    output_of(operator, *SETTINGS_ONLY)
    assert operator.settings()["honeydue:release"] == good
    assert "TRIAL" in str(templates(operator)["admin"])
    assert templates(operator)["worker"] == pods["worker"]


@pytest.mark.long
def test_a_stale_clone_is_refused_until_it_has_pulled(operator: Operator) -> None:
    ci = Operator(operator.checkout.with_name("ci"), operator.home)
    shutil.copytree(operator.checkout, ci.checkout, symlinks=True)
    old = operator.settings()["honeydue:release"]
    ci.behave("admin", "ok", "1")
    ci.must(*SET, "--secret", "honeydue:secrets.TRIAL", typed="a-planted-canary")
    ci.must(*SET, "honeydue:operator.sshCidrs[1]", "192.0.2.9/32")
    output_of(ci, *DEPLOY)
    operator.must(*SET, "honeydue:environment.EMAIL_PORT", "2525")
    refusal = output_of(operator, *DEPLOY, old, code=1)
    assert re.search(r"operator.sshCidrs, secrets.TRIAL will be reverted, although \S+@", refusal)
    assert f"commit {old} is older than" in refusal
    assert re.search("(?s)differs from production.*fix +git pull", status(operator))
    assert "DANGER: operator.sshCidrs" in output_of(operator, "pulumi", "preview")
    shutil.copy(ci.checkout / STACK_FILE, operator.checkout)
    operator.must(*SET, "honeydue:environment.EMAIL_PORT", "2525")
    output_of(operator, *SETTINGS_ONLY)
    operator.must("pulumi", "config", "rm", "--path", "honeydue:secrets.TRIAL")
    output_of(operator, *SETTINGS_ONLY)
    assert "planted" not in operator.must("pulumi", "stack", "export")
    assert "differs from production" not in status(operator)


@pytest.mark.long
def test_a_failed_hotfix_returns_to_the_target_of_a_killed_rollback(operator: Operator) -> None:
    good = api_image(operator)
    operator.behave("api", "answers-500")
    output_of(operator, *DEPLOY)
    operator.kill_at("api: ", *ROLLBACK)
    operator.behave("api", "crashes")
    output_of(operator, *DEPLOY, code=3)
    operator.behave("api", "ok", "2")
    assert api_image(operator) == good
    failed = [one for one in operator.revisions() if one["status"] == "failed"][-2:]
    assert [(one["cause"], one["phase"]) for one in failed] == [
        ("interruption", "rollout"),
        ("release", "migration"),
    ]


@pytest.mark.long
def test_an_interrupted_deploy_prints_how_to_undo_it(operator: Operator) -> None:
    pods = templates(operator)
    operator.behave("api", "never-ready")
    with operator.terminal(*DEPLOY) as terminal:
        terminal.wait_for("Readiness probe failed")
        os.killpg(terminal.process.pid, signal.SIGINT)
        text = terminal.wait_for("to resume it")
        assert terminal.process.wait() == 130
    operator.behave("api", "ok", "3")
    paste(operator, r"fix: (ops [\w -]+)", text)
    assert templates(operator) == pods


@pytest.mark.long
@pytest.mark.parametrize(
    ("manual_change", "fix"),
    [
        ("delete ingress --all", "ops repair"),
        ("rollout pause deploy/api", "kubectl -n honeydue rollout resume deploy/api"),
    ],
)
def test_advice_for_a_manual_change_works(
    operator: Operator, user: User, manual_change: str, fix: str
) -> None:
    operator.must(*KUBECTL, *manual_change.split())
    time.sleep(3)  # Wait for Traefik to see the change.
    follow(operator, user, fix)


def secret_of_api(operator: Operator) -> str:
    return str(re.findall(r"honeydue-secrets-\w+", str(templates(operator)["api"]))[0])


@pytest.mark.long
def test_a_refresh_does_not_hide_a_rotation_that_kubectl_has_undone(
    operator: Operator, user: User
) -> None:
    old = secret_of_api(operator)
    operator.must(*SET, "--secret", "honeydue:secrets.ROTATED", typed="a-rotated-secret")
    output_of(operator, *SETTINGS_ONLY)
    operator.must(*KUBECTL, "rollout", "undo", "deploy/api")
    operator.must("pulumi", "refresh", "--yes")
    assert secret_of_api(operator) == old
    follow(operator, user, "ops repair")
    assert secret_of_api(operator) != old


@pytest.mark.long
def test_after_a_migration_and_a_total_loss_the_api_that_worked_is_offered(
    operator: Operator, user: User
) -> None:
    old = api_image(operator).partition("@")[2]
    operator.behave("worker", "crashes")
    set_commit(operator, "api", "ok", "4")
    output_of(operator, *UP, code=1)
    new = api_image(operator)
    failure = Home(operator.home).clouds / "images" / f"{old}.failure"
    failure.write_text("rehearsal: crashes")  # It cannot start on the new schema.
    operator.rehearsal("lose", "servers")
    assert re.search("fix +ops rebuild\n", status(operator))
    text = output_of(operator, *OPS, "rebuild", "--yes", code=4)
    assert "ran a migration, which will not be reverted" in text
    paste(operator, "without its worker: (.*)", text)
    assert api_image(operator) == new
    user.soon(lambda: user.statuses() == {200})


@pytest.mark.long
@pytest.mark.production(setup=three_nodes)
def test_advice_for_a_switched_off_server_keeps_the_secret_of_a_failed_deploy(
    operator: Operator, user: User
) -> None:
    good = operator.settings()["honeydue:release"]
    operator.must(*SET, "--secret", "honeydue:secrets.B2_APP_KEY", typed="a-rotated-secret")
    set_commit(operator, "admin", "crashes")
    output_of(operator, *UP, code=1)
    rotated = secret_of_api(operator)
    endpoint = operator.rehearsal_environment()["HCLOUD_ENDPOINT"]
    server = f"{endpoint}/servers/{operator.servers()[NODES[1]]['id']}"
    credentials = {"Authorization": "Bearer any"}
    httpx.post(f"{server}/actions/poweroff", headers=credentials).raise_for_status()
    paste(operator, "pulumi config set .* && ops rebuild --from-file", status(operator))
    user.soon(lambda: operator.run(*OPS, "status").code == 0)
    assert operator.settings()["honeydue:release"] == good
    assert secret_of_api(operator) == rotated
