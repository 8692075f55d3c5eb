"""Test when database.sh deletes backups or a database, with fake tools.

test_database_sh.py tests the same script with the real PostgreSQL and restic.
"""

from __future__ import annotations

import os
import subprocess
from pathlib import Path
from typing import Final

import pytest

from honeydue.production.application.database.jobs import RESTORING, SCRIPT

TOOL: Final = """#!/bin/sh
call="${0##*/} $*"
echo "$call" | head -n 1 >> "$HOME/calls"
case $call in
  $FAILING) exit "$CODE" ;;
  "psql "*pg_stat_user_tables*) echo "${TABLES-1}" ;;
  "psql "*server_version_num) echo 180000 ;;
  "psql "*--command=*) ;;
  "pg_restore "*--dbname=*) exit "${ERRORS-0}" ;;
  "psql "*"terse --dbname="*) cat > /dev/null; exit "${ERRORS-0}" ;;
  "psql "*) cat > /dev/null ;;
  "pg_restore --list "*) echo "; Archive created at 02:30" ;;
  "pg_restore --create "*) echo "CREATE DATABASE live WITH ENCODING = 'UTF8';" ;;
  "pg_restore "*/dev/stdin*) cat > /dev/null ;;
esac
"""


def step(
    home: Path, name: str, failing: str = "nothing", code: int = 1, **variables: str
) -> tuple[bool, list[str]]:
    """Return whether the step succeeds, and its calls. Calls that match `failing` fail."""
    (home / "tool").write_text(TOOL)
    (home / "tool").chmod(0o755)
    for tool in ("restic", "psql", "pg_dump", "pg_restore", "createdb", "dropdb"):
        (home / tool).unlink(missing_ok=True)
        (home / tool).symlink_to("tool")
    for file in ("database", "size"):
        (home / file).touch()
    environment = {
        "PATH": f"{home}:{os.defpath}",
        "HOME": str(home),
        "FAILING": failing,
        "CODE": str(code),
        "PGHOST": "db",
        "PGUSER": "app",
        "PGDATABASE": "live",
        "INTO": "restored",
        "SESSION_POOLER": "true",
        **variables,
    }
    command = ["bash", str(SCRIPT), name]
    done = subprocess.run(command, env=environment, input=b"", capture_output=True, check=False)
    return done.returncode == 0, (home / "calls").read_text().splitlines()


def test_old_backups_are_forgotten_last_and_only_beyond_the_retention(tmp_path: Path) -> None:
    succeeded, calls = step(tmp_path, "store")
    assert succeeded
    assert [call.split()[1] for call in calls] == ["cat", "unlock", "backup", "forget"]
    retention = {"--keep-within=8d", "--keep-daily=14", "--keep-weekly=8", "--keep-monthly=12"}
    assert {*retention, "--group-by=paths"} <= set(calls[-1].split())


@pytest.mark.parametrize("name", ["store", "record"])
def test_only_a_pod_that_the_quota_limits_removes_live_locks(tmp_path: Path, name: str) -> None:
    for file in ("lost", "rows"):
        (tmp_path / file).touch()
    assert "restic unlock --quiet" in step(tmp_path, name, OTHER="DSN")[1]
    assert "restic unlock --quiet --remove-all" in step(tmp_path, name)[1]


def test_only_the_nightly_backup_prunes(tmp_path: Path) -> None:
    succeeded, calls = step(tmp_path, "store", PURPOSE="before revision 1")
    assert (succeeded, calls[-1].split()[1]) == (True, "backup")


def test_a_database_without_tables_stores_nothing_and_blocks_no_deploy(tmp_path: Path) -> None:
    assert step(tmp_path, "dump", TABLES="0", PURPOSE="before revision 1")[0]
    succeeded, calls = step(tmp_path, "store")
    of_restic = {call.split()[1] for call in calls if call.startswith("restic")}
    assert (succeeded, of_restic) == (True, {"cat", "unlock"}), "it only tries the bucket"


def test_the_nightly_backup_of_a_database_without_tables_fails(tmp_path: Path) -> None:
    assert not step(tmp_path, "dump", TABLES="0")[0]


def test_a_failed_count_is_not_taken_for_an_empty_database(tmp_path: Path) -> None:
    assert not step(tmp_path, "dump", "psql *pg_stat_user_tables*", PURPOSE="before revision 1")[0]


def test_a_failed_upload_fails_the_backup_and_forgets_nothing(tmp_path: Path) -> None:
    succeeded, calls = step(tmp_path, "store", failing="restic backup *")
    assert (succeeded, calls[-1].split()[1]) == (False, "backup")


def test_a_download_is_tried_twice_because_a_prune_may_move_its_data(tmp_path: Path) -> None:
    succeeded, calls = step(tmp_path, "fetch", failing="restic dump *")
    assert (succeeded, [call.split()[1] for call in calls]) == (False, ["dump", "dump"])


@pytest.mark.parametrize(("code", "is_missing"), [(10, True), (12, False)])
def test_only_a_missing_repository_is_initialized(
    tmp_path: Path, code: int, is_missing: bool
) -> None:
    _, calls = step(tmp_path, "store", failing="restic cat *", code=code)
    assert ("restic init" in calls) == is_missing


@pytest.mark.parametrize(
    ("variables", "succeeds", "dropped"),
    [
        pytest.param({}, True, [], id="complete"),
        pytest.param({"ERRORS": "1"}, False, [True], id="incomplete"),
        pytest.param({"ERRORS": "1", "FORCE": "1"}, True, [], id="forced"),
    ],
)
def test_a_restore_drops_only_its_own_incomplete_database(
    tmp_path: Path, variables: dict[str, str], succeeds: bool, dropped: list[bool]
) -> None:
    succeeded, calls = step(tmp_path, "restore", "nothing", 1, **variables)
    are_temporary = [RESTORING in call for call in calls if call.startswith("dropdb")]
    assert (succeeded, are_temporary) == (succeeds, dropped)
    assert not [call for call in calls if "live" in call]


@pytest.mark.parametrize("force", ["", "1"])
def test_a_restore_neither_fills_nor_drops_a_database_that_exists(
    tmp_path: Path, force: str
) -> None:
    succeeded, calls = step(tmp_path, "restore", failing="psql *into=restored", FORCE=force)
    assert not succeeded
    assert calls[-1].endswith("into=restored")
    assert sum("restored" in call for call in calls) == 1
