"""Queries a git checkout."""

import re
import shlex
from collections.abc import Collection
from pathlib import Path
from typing import Final, NamedTuple

from honeydue.errors import OpsError
from honeydue.local.processes import run

_WITHOUT_STACK_FILES: Final = (".", ":!Pulumi.*.yaml")


class ProjectCode(NamedTuple):
    """The commit that a project's folder has checked out, and whether it has been edited since."""

    commit: str
    has_uncommitted_changes: bool | None


def describe(project: Path) -> ProjectCode:
    """Return the project's commit and whether it has uncommitted changes, or else ("", None).

    Stack files do not count, because a revision lists its changed settings itself.
    """
    git = ["git", "--no-optional-locks", "-C", str(project)]
    try:
        head = run(*git, "rev-parse", "HEAD")
        if head.returncode:
            return ProjectCode("", None)
        status = run(*git, "status", "--porcelain", "-unormal", "--", *_WITHOUT_STACK_FILES)
    except (OpsError, OSError):
        return ProjectCode("", None)
    if status.returncode:
        return ProjectCode("", None)
    return ProjectCode(head.stdout.strip(), bool(status.stdout))


def is_unchanged_since(project: Path, commit: str) -> bool:
    """Return True if git shows that only stack files differ from this commit.

    Uncommitted changes to other files count as a difference, and so does a failure of git.
    """
    _, uncommitted = describe(project)
    if not commit or uncommitted is not False:
        return False
    revisions = ("--end-of-options", commit, "HEAD")
    diff = run(
        "git", "-C", str(project), "diff", "--quiet", *revisions, "--", *_WITHOUT_STACK_FILES
    )
    return diff.returncode == 0


def fetch_command(folder: str) -> str:
    """Return the command that fetches every commit. A shallow clone also has only one branch."""
    git, branches = ["git", "-C", folder], "+refs/heads/*:refs/remotes/origin/*"
    if run(*git, "rev-parse", "--is-shallow-repository").stdout.strip() == "true":
        return shlex.join([*git, "fetch", "--unshallow", "origin", branches])
    if run(*git, "config", "remote.origin.fetch").stdout.strip() not in ("", branches):
        return shlex.join([*git, "fetch", "origin", branches])
    return shlex.join([*git, "fetch"])


def read_subjects(folder: Path, commits: Collection[str]) -> dict[str, str]:
    """Return the subject of each of these abbreviated commits that the checkout has.

    This never fails, because a rollback needs neither a checkout nor git.
    """
    hashes = [commit for commit in commits if re.fullmatch("[0-9a-f]{7,64}", commit)]
    if not hashes:
        return {}
    options = ("--no-walk", "--ignore-missing", "--no-show-signature", "--format=%H %s")
    try:
        log = run("git", "-C", str(folder), "log", *options, *hashes, "--").stdout
    except (OpsError, OSError):
        return {}
    subjects: dict[str, str] = {}
    for line in log.split("\n"):
        full_hash, _, subject = line.partition(" ")
        subjects |= {commit: subject for commit in hashes if full_hash.startswith(commit)}
    return subjects
