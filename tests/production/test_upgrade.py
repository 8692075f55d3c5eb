"""A production that version 1.0 made survives `git pull`, by the lines of CHANGELOG.md."""

from __future__ import annotations

import re
import shutil
import subprocess
from pathlib import Path
from typing import Any, Final

import pytest

from tests.production.operator import OPS, ROOT, STACK_FILE, Operator
from tests.production.test_redis import REDIS, redis_pods
from tests.production.test_table import DEPLOY, ROLLBACK, said, templates
from tests.production.user import User

pytestmark = [pytest.mark.cluster, pytest.mark.long]

BEFORE: Final = "c9f6b1e"  # the last commit without the table of services
PROGRAM: Final = ("honeydue", "ops", "__main__.py")
GIT: Final = ("git", "-c", "user.name=test", "-c", "user.email=test@honeydue.test")


@pytest.fixture(autouse=True)
def _put_back() -> None:
    """This test has a production of its own."""


def application(operator: Operator) -> dict[str, Any]:
    """The templates of its pods. None of them may restart."""
    return {name: pod for name, pod in templates(operator).items() if name != "redis"}


def test_an_upgrade_replaces_and_builds_nothing_and_loses_no_key_of_redis(tmp_path: Path) -> None:
    operator = Operator.in_folder(tmp_path)
    checkout, newest = operator.checkout, tmp_path / "newest"
    newest.mkdir()
    for name in (*PROGRAM, STACK_FILE):
        shutil.move(checkout / name, newest)
    archive = subprocess.check_output(["git", "archive", BEFORE, *PROGRAM, STACK_FILE], cwd=ROOT)
    subprocess.run(["tar", "-x"], cwd=checkout, input=archive, check=True)
    shutil.copy(checkout / STACK_FILE, tmp_path / "base")
    try:
        answer = operator.rehearsal()
        assert answer.code == 0, answer.text
        first = application(operator)
        operator.rehearsal("behave", "api", "ok")
        said(operator, *DEPLOY)
        pods, servers = application(operator), operator.servers()

        operator.must(*REDIS, "SET", "reminder", "tomorrow")

        operator.must("rm", "-r", *PROGRAM)
        for name in PROGRAM:
            shutil.move(newest / name, checkout)
        operator.must(*GIT, "merge-file", STACK_FILE, f"{tmp_path}/base", f"{newest}/{STACK_FILE}")
        (operator.home / "bin/docker").write_text(
            "#!/bin/sh\necho nothing is to be built; exit 1\n"
        )

        said(operator, *OPS, "status")
        changed = " ".join(name for names in operator.changes().values() for name in names)
        assert not re.sub(r"(traefik|policies-|database-|redis-)\S*", "", changed).strip()
        assert "pulumi up" in operator.run(*OPS, "nodes", "restart", "--yes").err
        operator.up()
        User(operator).soon(
            lambda: (
                "role:master" in operator.run(*REDIS, "INFO").out and len(redis_pods(operator)) == 1
            )
        )
        assert operator.must(*REDIS, "GET", "reminder") == "tomorrow\n"
        assert (application(operator), operator.servers()) == (pods, servers)
        said(operator, *ROLLBACK)  # to a release without a table
        assert application(operator) == first
        assert operator.changes() == {}
    finally:
        operator.rehearsal("reset")
