"""`python -m ops deploy [COMMIT]`: production gets a commit of the application, and the settings.

`pulumi up` builds the images of a new commit, and rolls the services whose image or settings
changed: api first, the others when it is healthy. ops/common/apply.py says what happens after a
failure.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Annotated, Final

import typer

from honeydue import build
from honeydue.errors import OpsError
from ops import database
from ops.common.apply import Outcome, apply
from ops.common.cluster import Cluster
from ops.common.command import Commands, DryRun, Here, Yes
from ops.common.history import running
from ops.common.programs import run
from ops.common.settings import RELEASE
from ops.common.stack import Stack
from ops.common.terminal import confirmed, paint

_MIGRATION: Final = re.compile(r"migrat|schema|model|\.sql$", re.IGNORECASE | re.MULTILINE)
"""In a file's name."""


app = Commands()


@app.add
def deploy(
    stack: Here,
    commit: Annotated[str | None, typer.Argument(show_default="the checked-out commit")] = None,
    *,
    no_rollback: Annotated[
        bool,
        typer.Option("--no-rollback", help="After a failure, keep the new release."),
    ] = False,
    canary: Annotated[
        bool, typer.Option("--canary", help="Stop after the first new pod, and ask you.")
    ] = False,
    dry_run: DryRun = False,
    yes: Yes = False,
) -> Outcome:
    """Release a commit, with your settings. If it fails, the last good release comes back."""
    new = short(stack, commit or "HEAD")
    if not commit:
        for warning in build.left_out(str(_checkout(stack))):
            print(paint(warning, "yellow"))
    return apply(
        stack,
        f"deploy {new}",
        {RELEASE: new},
        yes=yes,
        dry_run=dry_run,
        roll_back=not no_rollback,
        canary=canary,
        first=lambda: save_database(stack, new, yes=yes),
    )


def save_database(stack: Stack, new: str, *, yes: bool) -> None:
    """Takes a backup before a release that may migrate the database: no rollback undoes that."""
    if not (stack.config().get("honeydue:database") or {}).get("backups"):
        return
    with Cluster.open(stack) as cluster:
        old = running(cluster) or new
    done = run("git", "-C", str(_checkout(stack)), "diff", "--name-only", old, new)
    if done.returncode == 0 and not _MIGRATION.search(done.stdout):
        return
    try:
        database.run(stack, "backup")
    except OpsError as error:
        print(paint(f"the release may migrate the database. Its backup failed: {error}", "red"))
        if yes or not confirmed("Release it without a backup?", yes=False):
            raise OpsError("nothing was released", error.fix) from None


def short(stack: Stack, commit: str) -> str:
    """The commit's short name, as images are tagged with it."""
    checkout = _checkout(stack)
    names = ("--verify", "--short=7", f"{commit}^{{commit}}")
    done = run("git", "-C", str(checkout), "rev-parse", *names)
    if done.returncode == 0:
        return str(done.stdout).strip()
    if (checkout / ".git").exists():
        raise OpsError(f"{checkout} has no commit {commit}", f"git -C {checkout} fetch")
    if commit == "HEAD":
        raise OpsError(
            f"{checkout} is no checkout of the application (honeydue:app.path)",
            "name a commit that the registry has: python -m ops deploy 237c6b8",
        )
    return commit[:7]  # without a checkout: the registry may have its images


def _checkout(stack: Stack) -> Path:
    return stack.folder / str((stack.config().get("honeydue:app") or {}).get("path", "missing"))
