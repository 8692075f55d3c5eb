"""The commits of a repository, as git knows them in its checkout."""

from __future__ import annotations

import re
from pathlib import Path

from honeydue.clients.log_lines import sanitize
from honeydue.clients.processes import run
from honeydue.config.base import INHERITED
from honeydue.config.services import Service
from honeydue.errors import OpsError
from ops.pulumi.changes import SERVICES, value
from ops.pulumi.stack import Stack


class Checkout:
    def __init__(self, stack: Stack, row: Service | None = None) -> None:
        """That of this row, or else the application's."""
        own = row and row.repository
        self._setting = (
            f"{SERVICES}.{row.image_row}.build.path" if row and own else "honeydue:app.path"
        )
        self.folder: Path = stack.folder / (value(stack.config(), self._setting) or "missing")

    def short(self, commit: str) -> str:
        """The commit's short name, as images are tagged with it."""
        if commit == INHERITED:
            return commit
        if name := self._git("rev-parse", "--verify", "--short=7", f"{commit}^{{commit}}"):
            return name
        if (self.folder / ".git").exists():
            raise OpsError(f"{self.folder} has no commit {commit}", f"git -C {self.folder} fetch")
        if commit == "HEAD":
            raise OpsError(
                f"{self.folder} is no git checkout",
                f"clone it there, or: pulumi config set --path {self._setting} FOLDER",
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
            f"{distance} than {old}: {sanitize(self._git('log', '-1', '--format=%s', new) or '')}"
        )

    def may_migrate(self, old: str, new: str) -> bool:
        """Judged by the names of the changed files. True when git does not know."""
        files = "" if old == new else self._git("diff", "--name-only", old, new)
        return files is None or bool(re.search(r"(?im)migrat|schema|model|\.sql$", files))

    def _git(self, *words: str) -> str | None:
        done = run("git", "-C", str(self.folder), *words)
        return None if done.returncode else str(done.stdout).strip()
