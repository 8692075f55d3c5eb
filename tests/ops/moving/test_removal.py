"""The code of the move can be deleted as docs/moving-in.md describes.

import-linter checks the imports of `honeydue` and `ops`, but not of `__main__.py` or the tests.
"""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Final

import pytest

from rehearsal.home import REPOSITORY

IMPORT: Final = (
    r"^\s*(from|import) (tests\.)?(ops|honeydue|rehearsal|e2e)(\.moving| import .*\bmoving\b)"
)


@pytest.mark.gate
def test_after_the_documented_removal_nothing_imports_the_move(tmp_path: Path) -> None:
    def output(*command: str) -> str:
        return subprocess.check_output(command, cwd=tmp_path, text=True)

    for name in subprocess.check_output(["git", "ls-files"], cwd=REPOSITORY, text=True).split():
        if (REPOSITORY / name).is_file():  # Its deletion may not be staged yet.
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(REPOSITORY / name, tmp_path / name)
    (script,) = re.findall(r"(?s)```sh\n(.*?)```", (REPOSITORY / "docs/moving-in.md").read_text())
    commit = "git init -q; git add -A; git -c user.name=a -c user.email=a@b.c commit -qm all"
    output("bash", "-ec", f"{commit}; {script}")

    files = tmp_path.rglob("*.py")
    assert [file for file in files if re.search(IMPORT, file.read_text(), re.MULTILINE)] == []
    assert "move" not in output(sys.executable, "-m", "ops", "--help").split()
    output(sys.executable, "-m", "ops", "status", "--help")
