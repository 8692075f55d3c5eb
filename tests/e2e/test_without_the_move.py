"""Deletes the code of `ops move` as docs/moving-in.md describes, and checks that the rest works."""

from __future__ import annotations

import re
import shutil
import sys

import pytest

from rehearsal.home import REPOSITORY
from tests.support.operator import OPS, Operator

pytestmark = [pytest.mark.cluster, pytest.mark.long]


def test_lint_a_preview_and_status_pass_without_the_move(operator: Operator) -> None:
    checkout = operator.checkout
    for folder in ("tests", "docs", ".mypy_cache"):
        if (REPOSITORY / folder).exists():
            shutil.copytree(REPOSITORY / folder, checkout / folder)
    (lines,) = re.findall(r"(?s)```sh\n(.*?)```", (REPOSITORY / "docs/moving-in.md").read_text())
    commit = "git init -q; git add -A; git -c user.name=a -c user.email=a@b.c commit -qm all"
    operator.must("bash", "-ec", f"{commit}; {lines}")

    assert not (checkout / "ops/moving/entry.py").exists()
    operator.must("make", "--old-file=.venv/.set-up", "lint", PYTHONPATH=str(checkout))
    assert operator.changes() == {}
    operator.must(*OPS, "status")
    assert "move" not in operator.must(sys.executable, "-m", "ops", "--help")
