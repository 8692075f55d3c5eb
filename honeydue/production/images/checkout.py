"""Resolves and compares commits in a local git checkout."""

from __future__ import annotations

import re
from pathlib import Path

from honeydue import suggest
from honeydue.clients.kubernetes.log_lines import sanitize
from honeydue.config.changes import RELEASE, SERVICES, Config, value
from honeydue.config.models.services import Service
from honeydue.errors import OpsError
from honeydue.local.git import fetch_command
from honeydue.local.processes import run


class Checkout:
    """The git checkout of a service's own repository, or by default of the application.

    `project` is the directory that contains Pulumi.yaml.
    """

    def __init__(self, project: Path, config: Config, service: Service | None = None) -> None:
        self._setting = "honeydue:app.path"
        self.commit_setting = RELEASE
        if service and service.repository:
            self._setting = f"{SERVICES}.{service.service_name}.build.path"
            self.commit_setting = f"{SERVICES}.{service.service_name}.build.commit"
        self.folder: Path = project / (value(config, self._setting) or "missing")

    def short(self, commit: str) -> str:
        """Return the abbreviated commit hash, which is used as the image tag."""
        if name := self._git("rev-parse", "--verify", "--short=7", f"{commit}^{{commit}}"):
            return name
        if self._git("rev-parse", "--git-dir"):
            raise OpsError(f"{self.folder} has no commit {commit}", fetch_command(str(self.folder)))
        if not re.fullmatch("[0-9a-f]{7,40}", commit):
            raise OpsError(
                f"{self.folder} is not a git checkout, so the commit {commit} is unknown",
                "clone it there, or: "
                + suggest.pulumi(f"config set --path {self._setting} FOLDER"),
            )
        return commit[:7]  # There is no checkout, but the registry may have the images.

    def compare(self, old: str, new: str) -> str:
        """Describe `new` relative to `old`, as in `3 commits newer than 237c6b8: <subject>`."""
        counts = self._git("rev-list", "--count", "--left-right", f"{old}...{new}")
        if not counts:
            return f"released instead of {old}"
        directions = zip(map(int, counts.split()), ("older", "newer"), strict=True)
        distance = " and ".join(f"{_commits(n)} {direction}" for n, direction in directions if n)
        return (
            f"{distance} than {old}: {sanitize(self._git('log', '-1', '--format=%s', new) or '')}"
        )

    def has(self, commit: str) -> bool:
        return self._git("cat-file", "-e", f"{commit}^{{commit}}") is not None

    def has_commits_beyond(self, commit: str, other: str) -> bool:
        """Return True if git has both commits, and `commit` is not an ancestor of `other`."""
        return bool(self._git("rev-list", "-1", f"{other}..{commit}"))

    def head_after(self, commit: str) -> str:
        """Return the short hash of HEAD if HEAD is ahead of `commit`, otherwise ""."""
        if self.folder.is_dir() and self.has_commits_beyond("HEAD", commit):
            return self.short("HEAD")
        return ""

    def _git(self, *arguments: str) -> str | None:
        done = run("git", "-C", str(self.folder), *arguments)
        return None if done.returncode else str(done.stdout).strip()


def _commits(count: int) -> str:
    return "1 commit" if count == 1 else f"{count} commits"
