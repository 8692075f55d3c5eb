"""`python -m ops deploy [COMMIT]`: production gets a commit of the application, and the settings.

`pulumi up` builds the images of a new commit, and rolls the services whose image or settings
changed: api first, the others when it is healthy. ops/release/apply.py says what happens after a
failure.
"""

from __future__ import annotations

from functools import partial
from typing import Annotated

import typer

from honeydue.errors import OpsError
from honeydue.images import build
from ops import database
from ops.cli import Commands, DryRun, Here, Yes
from ops.pulumi.changes import RELEASE
from ops.release.apply import Order, Outcome, apply
from ops.release.commits import Checkout
from ops.release.plan import Plan
from ops.terminal import confirmed, paint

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
    checkout = Checkout(stack)
    new = checkout.short(commit or "HEAD")
    if not commit:
        for warning in build.left_out(str(checkout.folder)):
            print(paint(warning, "yellow"))
    order = Order(
        f"deploy {new}",
        {RELEASE: new},
        yes=yes,
        dry_run=dry_run,
        roll_back=not no_rollback,
        canary=canary,
        first=partial(save_database, yes=yes),
    )
    return apply(stack, order)


def save_database(plan: Plan, *, yes: bool) -> None:
    """Takes a backup before a release that may migrate the database: no rollback undoes that."""
    stack = plan.draft
    if not (plan.config.get("honeydue:database") or {}).get("backups"):
        return
    if plan.good and not Checkout(stack).may_migrate(plan.good.commit, plan.commit):
        return
    try:
        database.run(stack, "backup")
    except OpsError as error:
        print(paint(f"the release may migrate the database. Its backup failed: {error}", "red"))
        if yes or not confirmed("Release it without a backup?", yes=False):
            raise OpsError("nothing was released", error.fix) from None
