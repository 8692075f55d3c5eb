"""The application's commits, as git knows them in honeydue:app.path."""

from __future__ import annotations

import re
from pathlib import Path

from honeydue.errors import OpsError
from honeydue.images.build import INHERITED
from ops.processes import run
from ops.pulumi.stack import Stack
from ops.terminal import harmless


class Checkout:
    def __init__(self, stack: Stack) -> None:
        app = stack.config().get("honeydue:app") or {}
        self.folder: Path = stack.folder / app.get("path", "missing")

    def short(self, commit: str) -> str:
        """The commit's short name, as images are tagged with it."""
        if commit == INHERITED:
            return commit
        if found := self._git("rev-parse", "--verify", "--short=7", f"{commit}^{{commit}}"):
            return found
        if (self.folder / ".git").exists():
            raise OpsError(f"{self.folder} has no commit {commit}", f"git -C {self.folder} fetch")
        if commit == "HEAD":
            raise OpsError(
                f"{self.folder} is no checkout of the application",
                "pulumi config set --path honeydue:app.path ../honeyDueAPI-go",
            )
        return commit[:7]  # without a checkout: the registry may have its images

    def compare(self, old: str, new: str) -> str:
        """`3 commits newer than 237c6b8: Send reminders earlier`"""
        counts = self._git("rev-list", "--count", "--left-right", f"{old}...{new}")
        if not counts:
            return f"instead of {old}"
        ways = zip(map(int, counts.split()), ("older", "newer"), strict=True)
        distance = " and ".join(f"{n} commit{'s' * (n > 1)} {way}" for n, way in ways if n)
        return (
            f"{distance} than {old}: {harmless(self._git('log', '-1', '--format=%s', new) or '')}"
        )

    def may_migrate(self, old: str, new: str) -> bool:
        """Judged by the names of the changed files. True when git does not know."""
        files = "" if old == new else self._git("diff", "--name-only", old, new)
        return files is None or bool(re.search(r"(?im)migrat|schema|model|\.sql$", files))

    def _git(self, *words: str) -> str | None:
        done = run("git", "-C", str(self.folder), *words)
        return None if done.returncode else str(done.stdout).strip()
