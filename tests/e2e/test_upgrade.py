"""Upgrades a stack that the previous version deployed, following the steps in CHANGELOG.md."""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import Final

import pytest

from rehearsal.home import REPOSITORY
from tests.e2e.outages import unreachable
from tests.support.actions import DEPLOY, ROLLBACK, change, migrations, output_of, templates
from tests.support.operator import OPS, Operator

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


def test_an_upgrade_restarts_only_the_heartbeat_and_keeps_the_rollback_targets(
    operator: Operator,
) -> None:
    def production() -> object:
        keys = operator.output("adminKubeconfig")
        vendors = operator.servers(), operator.fake_state("cloudflare")["records"]
        return keys, vendors, templates(operator), migrations(operator), operator.revisions()

    first = templates(operator)
    operator.behave("api", "ok")
    output_of(operator, *DEPLOY, "--no-verify")
    before = production()

    pull(operator.checkout)
    assert all("heartbeat" in name for names in operator.changes().values() for name in names)
    with unreachable(operator, "Docker") as shell:
        operator.up(**shell)
    assert production() == before
    output_of(operator, *OPS, "status")
    output_of(operator, *ROLLBACK)
    assert templates(operator) == first
