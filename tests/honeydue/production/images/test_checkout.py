"""An application in a subdirectory of a shallow clone."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from honeydue.advice import format_fix
from honeydue.errors import OpsError
from honeydue.production.images.checkout import Checkout


def test_an_unknown_commit_is_refused_with_a_fetch_that_finds_it(tmp_path: Path) -> None:
    commit = "git -C origin -c user.name=a -c user.email=a@localhost commit -q --allow-empty -m"
    script = f"""
        git init -q origin && {commit} first && {commit} second
        git clone -q --depth=1 "file://$PWD/origin" clone && mkdir clone/app
        git -C origin rev-parse --short=7 HEAD~
    """
    first = subprocess.check_output(["sh", "-ec", script], cwd=tmp_path, text=True).strip()
    checkout = Checkout(tmp_path, {"honeydue:app": {"path": "clone/app"}})
    for unknown in ("mian", first):
        with pytest.raises(OpsError, match="has no commit") as refusal:
            checkout.short(unknown)
    subprocess.run(format_fix(refusal.value.fix), shell=True, check=True)
    assert checkout.short(first) == first
