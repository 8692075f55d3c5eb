"""Upgrades a stack that the previous version deployed, following the steps in CHANGELOG.md."""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import Final

import pytest

from rehearsal.home import REPOSITORY
from tests.e2e.outages import unreachable
from tests.support.actions import (
    DEPLOY,
    KUBECTL,
    ROLLBACK,
    change,
    migrations,
    output_of,
    templates,
)
from tests.support.operator import OPS, Operator
from tests.support.silent_node import REDIS_CLI
from tests.support.user import User

PREVIOUS_VERSION: Final = "8cca3389"
PROGRAM: Final = ("honeydue", "ops", "__main__.py")


def previous_version(operator: Operator) -> None:
    subprocess.run(["rm", "-r", *PROGRAM], cwd=operator.checkout, check=True)
    archive = subprocess.check_output(
        ["git", "archive", PREVIOUS_VERSION, *PROGRAM], cwd=REPOSITORY
    )
    subprocess.run(["tar", "-x"], cwd=operator.checkout, input=archive, check=True)
    change(operator, {"api": {"preDeploy": ["migrate", "up"]}})
    operator.up()


pytestmark = [pytest.mark.cluster, pytest.mark.long, pytest.mark.production(setup=previous_version)]


def pull(checkout: Path) -> None:
    subprocess.run(["rm", "-r", *PROGRAM], cwd=checkout, check=True)
    subprocess.run(["cp", "-r", *PROGRAM, checkout], cwd=REPOSITORY, check=True)


def test_an_upgrade_restarts_no_service_and_keeps_redis_and_the_rollback_targets(
    operator: Operator,
) -> None:
    def services() -> object:
        return {name: pod for name, pod in templates(operator).items() if "redis" not in name}

    def production() -> object:
        keys = operator.output("adminKubeconfig")
        records = operator.fake_state("cloudflare")["records"].values()
        vendors = operator.servers(), {(one["id"], one["name"], one["content"]) for one in records}
        return keys, vendors, services(), migrations(operator)

    first = services()
    operator.behave("api", "ok")
    output_of(operator, *DEPLOY, "--no-verify")
    before = production()
    operator.must(*REDIS_CLI, "SET", "session", "somebody")

    pull(operator.checkout)
    with User(operator).requesting(["/"], per_second=3) as statuses:
        with unreachable(operator, "Docker") as shell:
            print(operator.must(*DEPLOY, "--settings-only", **shell))
        output_of(operator, *OPS, "nodes", "upgrade", "--yes")
    assert {*statuses} == {200}
    assert production() == before
    for name in ("redis", "redis-standby"):
        session = (*KUBECTL, "exec", f"deployment/{name}", "--", "redis-cli", "GET", "session")
        assert operator.must(*session) == "somebody\n"
    assert "fix" not in output_of(operator, *OPS, "status")
    output_of(operator, *ROLLBACK)
    assert services() == first
