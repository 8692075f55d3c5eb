"""Deletes the code of `ops move` as docs/moving-in.md describes, and checks that the rest works."""

from __future__ import annotations

import re
import shutil
import sys
from pathlib import Path

import pytest

from rehearsal.home import REPOSITORY
from tests.support.operator import OPS, STACK_FILE, Operator

pytestmark = [pytest.mark.cluster, pytest.mark.long]


def test_lint_a_preview_and_status_pass_without_the_move(
    operator: Operator, tmp_path: Path
) -> None:
    checkout = Operator.in_folder(tmp_path).checkout
    for folder in ("tests", "docs", ".mypy_cache"):
        if (REPOSITORY / folder).exists():
            shutil.copytree(REPOSITORY / folder, checkout / folder)
    # Earlier tests have deployed their edits of the settings and of the program.
    shutil.copy(operator.checkout / STACK_FILE, checkout)
    shutil.copytree(operator.checkout / "honeydue", checkout / "honeydue", dirs_exist_ok=True)
    without = Operator(checkout, operator.home)
    (lines,) = re.findall(r"(?s)```sh\n(.*?)```", (REPOSITORY / "docs/moving-in.md").read_text())
    commit = "git init -q; git add -A; git -c user.name=a -c user.email=a@b.c commit -qm all"
    without.must("bash", "-ec", f"{commit}; {lines}")

    assert not (checkout / "ops/moving/entry.py").exists()
    without.must("make", "--old-file=.venv/.set-up", "lint", PYTHONPATH=str(checkout))
    assert without.changes() == {}
    without.must(*OPS, "status")
    assert "move" not in without.must(sys.executable, "-m", "ops", "--help")
