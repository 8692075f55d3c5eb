"""Test the files that are saved on the operator's machine, which may contain secrets."""

from __future__ import annotations

import os
import time
from pathlib import Path

import pytest

from honeydue.local.local_files import local_folder, save_file


@pytest.fixture(autouse=True)
def _own_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))


def test_a_saved_file_is_private_and_replaces_no_other() -> None:
    files = [save_file("Pulumi.prod.yaml", text) for text in ("first", "second")]
    assert [file.read_text() for file in files] == ["first", "second"]
    assert [file.stat().st_mode & 0o077 for file in files] == [0, 0]


@pytest.mark.parametrize(("days", "deleted"), [(29, []), (31, ["000.log", "001.log"])])
def test_only_logs_that_are_old_and_not_among_the_newest_hundred_are_deleted(
    days: int, deleted: list[str]
) -> None:
    names = ["0-Pulumi.prod.yaml", *(f"{number:03}.log" for number in range(102))]
    files = [local_folder().parent / "0-another-tool.log", *(local_folder() / n for n in names)]
    modified = time.time() - days * 24 * 3600
    for file in files:
        file.touch()
        os.utime(file, (modified, modified))
    save_file("prod.log", "")
    assert [file.name for file in files if not file.exists()] == deleted


@pytest.mark.parametrize(("days", "size", "kept"), [(29, 1, 3), (31, 1, 0), (0, 60_000_000, 1)])
def test_the_logs_of_pods_are_limited_in_age_and_in_total_size(
    days: int, size: int, kept: int
) -> None:
    files = [local_folder() / f"{number}-prod-pods.log" for number in range(3)]
    modified = time.time() - days * 24 * 3600
    for file in files:
        file.touch()
        os.truncate(file, size)
        os.utime(file, (modified, modified))
    save_file("prod.log", "")
    assert [file for file in files if file.exists()] == files[3 - kept :]
