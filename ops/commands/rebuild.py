"""`ops rebuild`: whatever was lost, production serves again.

What lives is kept, and `pulumi up` creates the rest, with the old addresses. A cluster that has
lost its keys or most of its managers is made anew, and for that its last servers are deleted.
Nothing is written before the operator has agreed. Killed at any step, the same command goes on.
"""

from __future__ import annotations

from typing import Annotated

import typer

from ops.cluster.rebuild import Rebuild
from ops.command import AllowDanger, BreakLock, Commands, StackOption, Yes

app = Commands()


@app.add
def rebuild(
    stack: StackOption,
    *,
    new_keys: Annotated[
        bool,
        typer.Option(
            "--new-keys",
            help="Replace the cluster's keys, because they may be stolen. Deletes all servers.",
        ),
    ] = False,
    yes: Yes = False,
    allow_danger: AllowDanger = False,
    break_lock: BreakLock = False,
) -> bool:
    """Bring production back after a disaster: keep what lives, create the rest."""
    plan = Rebuild.of(stack, new_keys=new_keys)
    if not plan.confirm(yes=yes, allow_danger=allow_danger):
        return False
    plan.carry_out(break_lock=break_lock)
    return True
