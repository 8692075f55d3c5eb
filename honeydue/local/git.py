"""Advice for a git checkout that is missing a commit."""

from __future__ import annotations

import shlex

from honeydue.local.processes import run


def fetch_command(folder: str) -> str:
    """Return the command that fetches every commit. A shallow clone also has only one branch."""
    git = ["git", "-C", folder]
    if run(*git, "rev-parse", "--is-shallow-repository").stdout.strip() == "true":
        branches = "+refs/heads/*:refs/remotes/origin/*"
        return shlex.join([*git, "fetch", "--unshallow", "origin", branches])
    return shlex.join([*git, "fetch"])
