"""`python -m ops rollback [COMMIT]`: production runs an earlier release again, without a build.

A release is a commit with its variables and secrets. Nothing here undoes a migration.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Annotated

import typer

from honeydue.errors import OpsError
from ops.cli import Commands, DryRun, Here, Yes
from ops.pulumi.changes import RELEASE, Change, difference, is_login
from ops.pulumi.history import (
    ROLL_BACK,
    UNDO,
    PastRelease,
    find,
    good_before,
    releases,
    running,
    way_back,
)
from ops.pulumi.stack import keep
from ops.release.apply import Order, Outcome, apply

app = Commands()


@app.add
def rollback(
    stack: Here,
    to: Annotated[
        str | None,
        typer.Argument(metavar="COMMIT", show_default="the good release before this one"),
    ] = None,
    *,
    dry_run: DryRun = False,
    yes: Yes = False,
) -> Outcome:
    """Go back to the last good release, whether the commit or a setting has changed since."""
    history, mine = releases(stack, 100, secrets=True), stack.config(secrets=True)
    cluster = stack.connect()
    commit = running(cluster) or str(mine[RELEASE])
    target = find(history, to) if to else _target(history, {**mine, RELEASE: commit})
    change = way_back(history, target, mine)
    if target.commit != commit and (logins := [path for path in change if is_login(path)]):
        print(f"These stay, because their old values may not work any more: {', '.join(logins)}")
        change = {path: change[path] for path in change if path not in logins}
    if not dry_run and difference(history[0].config, mine):
        print(f"{stack.file.name} has edits that production does not have. They go back, too.")
        print(f"Your version of the file: {keep(stack.file.name, stack.file.read_text())}")
    return apply(stack, Order(ROLL_BACK + target.commit, change, yes=yes, dry_run=dry_run))


def _target(history: Sequence[PastRelease], now: Change) -> PastRelease:
    """`now`: the commit that runs, with the operator's settings."""
    failed = [each for each in history[:1] if each.result != "succeeded"]
    if failed and failed[0].message.startswith((UNDO, ROLL_BACK)):
        return failed[0]  # the same rollback again
    if failed and failed[0].commit == now[RELEASE]:
        now = failed[0].config  # it has brought its settings, whatever the file says by now
    if target := good_before(history, now):
        return target
    what = "there is nothing to roll back to: no release before this one was good"
    raise OpsError(what, "python -m ops status")
