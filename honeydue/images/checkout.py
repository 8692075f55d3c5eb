"""The commits of a repository, as git knows them in its checkout."""

from __future__ import annotations

import re
from pathlib import Path

from honeydue.clients.log_lines import sanitize
from honeydue.clients.processes import run
from honeydue.config.base import INHERITED
from honeydue.config.changes import RELEASE, SERVICES, Config, value
from honeydue.config.services import Service
from honeydue.errors import OpsError


class Checkout:
    """That of a row, or else the application's. `project`: the folder of Pulumi.yaml."""

    def __init__(self, project: Path, config: Config, row: Service | None = None) -> None:
        self._setting = "honeydue:app.path"
        self.commit_setting = RELEASE
        if row and row.repository:
            self._setting = f"{SERVICES}.{row.image_service}.build.path"
            self.commit_setting = f"{SERVICES}.{row.image_service}.build.commit"
        self.folder: Path = project / (value(config, self._setting) or "missing")

    def short(self, commit: str) -> str:
        """The commit's short name, as images are tagged with it."""
        if commit == INHERITED:
            return commit
        if name := self._git("rev-parse", "--verify", "--short=7", f"{commit}^{{commit}}"):
            return name
        if (self.folder / ".git").exists():
            raise OpsError(f"{self.folder} has no commit {commit}", f"git -C {self.folder} fetch")
        if not re.fullmatch("[0-9a-f]{7,40}", commit):
            raise OpsError(
                f"{self.folder} is no git checkout, so the commit {commit} is unknown",
                f"clone it there, or: pulumi config set --path {self._setting} FOLDER",
            )
        return commit[:7]  # without a checkout: the registry may have its images

    def compare(self, old: str, new: str) -> str:
        """`3 commits newer than 237c6b8: Send reminders earlier`"""
        counts = self._git("rev-list", "--count", "--left-right", f"{old}...{new}")
        if not counts:
            return f"released instead of {old}"
        ways = zip(map(int, counts.split()), ("older", "newer"), strict=True)
        distance = " and ".join(f"{_commits(n)} {way}" for n, way in ways if n)
        return (
            f"{distance} than {old}: {sanitize(self._git('log', '-1', '--format=%s', new) or '')}"
        )

    def head_after(self, commit: str) -> str:
        """Return the checked-out commit if it is ahead of this one, and else ""."""
        is_ahead = self.folder.is_dir() and self._git("rev-list", "-1", f"{commit}..HEAD")
        return self.short("HEAD") if is_ahead else ""

    def _git(self, *words: str) -> str | None:
        done = run("git", "-C", str(self.folder), *words)
        return None if done.returncode else str(done.stdout).strip()


def _commits(count: int) -> str:
    return "1 commit" if count == 1 else f"{count} commits"
