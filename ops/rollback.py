"""`python -m ops rollback [COMMIT]`: production runs an earlier release again, without a build.

Its commit and its environment come back. Secrets stay: one that was changed since was changed for a
reason. So does the database: nothing here undoes a migration.
"""

from __future__ import annotations

from typing import Annotated

import typer

from honeydue.errors import OpsError
from ops.common.apply import Outcome, apply, to_release
from ops.common.cluster import Cluster
from ops.common.command import Commands, DryRun, Here, Yes
from ops.common.history import find, good_before, releases, running
from ops.common.settings import RELEASE, without_the_database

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
    """Bring an earlier release back, with its variables. Secrets and the database stay."""
    found = releases(stack.history(100))
    with Cluster.open(stack) as cluster:
        runs = running(cluster) or str(stack.config().get(RELEASE))
    target = find(found, to) if to else good_before(found, runs)
    if target is None:
        raise OpsError(
            "there is nothing to roll back to: no release before this one was good",
            "fix what is wrong, and deploy: python -m ops deploy",
        )
    change = without_the_database(to_release(found, target, stack.config()))
    return apply(stack, f"roll back to {target.commit}", change, yes=yes, dry_run=dry_run)
