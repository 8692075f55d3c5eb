"""Upgrades stacks that older versions deployed, following the steps in CHANGELOG.md."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path
from typing import Final

import pytest

from tests.production.operator import OPS, ROOT, STACK_FILE, Operator
from tests.production.test_outages import unreachable
from tests.production.test_services import (
    DEPLOY,
    ROLLBACK,
    change,
    migrations,
    output_of,
    templates,
)
from tests.production.user import User

pytestmark = [pytest.mark.cluster, pytest.mark.long]

BEFORE: Final = "2736f63"  # version 2.0
PROGRAM: Final = ("honeydue", "ops", "__main__.py")


@pytest.fixture(autouse=True)
def _restore_after_failure() -> None:
    """This test has its own production."""


def take(commit: str, checkout: Path) -> None:
    """Replace the program with an old commit's, and remove the settings it does not support."""
    subprocess.run(["rm", "-r", *PROGRAM], cwd=checkout, check=True)
    archive = subprocess.check_output(["git", "archive", commit, *PROGRAM], cwd=ROOT)
    subprocess.run(["tar", "-x"], cwd=checkout, input=archive, check=True)
    file = checkout / STACK_FILE
    file.write_text(re.sub(r".*honeydue:(verifySeconds|alerts).*(\n    .*)*", "", file.read_text()))


def take_version_2(checkout: Path) -> None:
    take(BEFORE, checkout)
    file = checkout / STACK_FILE
    file.write_text(file.read_text().replace("honeydue:preset:", "# honeydue:preset:"))


def pull(checkout: Path) -> None:
    subprocess.run(["rm", "-r", *PROGRAM], cwd=checkout, check=True)
    subprocess.run(["cp", "-r", *PROGRAM, checkout], cwd=ROOT, check=True)


def test_an_upgrade_records_the_running_release_without_replacing_building_or_migrating(
    tmp_path: Path,
) -> None:
    operator = Operator.in_folder(tmp_path)

    def lasting() -> object:
        records = operator.fake_state("cloudflare")["records"]
        keys = operator.output("adminKubeconfig")
        pods = [templates(operator)[service]["spec"] for service in ("api", "worker", "admin")]
        given = [
            pod["containers"][0].get(key) for pod in pods for key in ("image", "env", "envFrom")
        ]
        return operator.servers(), records, keys, given, migrations(operator)

    take_version_2(operator.checkout)
    change(operator, {"api": {"preDeploy": ["migrate", "up"]}})
    try:
        result = operator.rehearsal()
        assert result.code == 0, result.text
        before = lasting()
        pull(operator.checkout)
        operator.edit("honeydue:preset", lambda _: "honeydue")
        output_of(operator, *OPS, "status")
        assert "record the running release: pulumi up" in output_of(operator, *DEPLOY, code=1)
        with (
            unreachable(operator, "Docker") as shell,
            User(operator).requesting_continuously() as responses,
        ):
            operator.up(**shell, HONEYDUE_NO_MIGRATION="1")
        assert {status for _, status in responses} == {200}
        assert lasting() == before
        (record,) = operator.revisions()
        assert record["commits"]["api"] == operator.settings()["honeydue:release"]
        assert operator.changes() == {}

        pods = templates(operator)
        operator.behave("api", "ok")
        output_of(operator, *DEPLOY)
        output_of(operator, *ROLLBACK)
        assert templates(operator) == pods
    finally:
        operator.rehearsal("reset")


def test_the_records_of_6228cac8_become_revisions_and_remain_rollback_targets(
    tmp_path: Path,
) -> None:
    operator = Operator.in_folder(tmp_path)
    take("6228cac8", operator.checkout)
    direct = {"host": "direct.honeydue.test"}
    operator.edit("honeydue:database", lambda old: {"backups": old["backups"] | direct})
    try:
        assert operator.rehearsal().code == 0
        first = templates(operator)
        operator.behave("api", "ok")
        output_of(operator, *DEPLOY)
        before = operator.servers(), templates(operator)
        pull(operator.checkout)
        fix = re.findall("fix: +(.*)", output_of(operator, "pulumi", "preview", code=1))[-1]
        operator.must("sh", "-c", fix)
        operator.up()
        assert (operator.servers(), templates(operator)) == before
        assert [one["status"] for one in operator.revisions()] == ["superseded", "deployed"]
        assert operator.changes() == {}
        output_of(operator, *ROLLBACK)
        assert templates(operator) == first
        assert operator.settings()["honeydue:database"]["directHost"] == direct["host"]
    finally:
        operator.rehearsal("reset")
