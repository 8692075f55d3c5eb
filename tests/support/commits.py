"""Makes the folder of a `FakeProduction` a git repository."""

from __future__ import annotations

import subprocess

from tests.support.fake_production import FakeProduction


def git(prod: FakeProduction, *words: str) -> str:
    command = ["git", "-C", str(prod.folder), "-c", "user.name=a", "-c", "user.email=a@b.c"]
    return subprocess.check_output([*command, *words], text=True).strip()


def commit(prod: FakeProduction, message: str) -> str:
    git(prod, "init", "--quiet")
    git(prod, "commit", "--allow-empty", "--no-gpg-sign", "--message", message)
    return git(prod, "rev-parse", "--short=7", "HEAD")
