"""`ops repair`: reverts drift, and resumes a Pulumi update that was interrupted or failed.

It reconciles the Pulumi state with the existing resources (ops/vendors/state.py), then runs `pulumi
up`.
"""

from __future__ import annotations

from honeydue import commands
from honeydue.config import operation
from honeydue.errors import OpsError
from honeydue.release.planning.dangers import dangers
from honeydue.release.planning.restore import recovery
from ops.cluster import old_cluster
from ops.cluster.consent import Live, require_consent, ways_to_proceed
from ops.cluster.lock import acquire_lock_if_possible, break_locks
from ops.cluster.losses import Losses
from ops.cluster.maintenance import refuse_during_maintenance
from ops.command import AllowDanger, BreakLock, Commands, StackOption, Yes
from ops.pulumi.engine import variables
from ops.pulumi.stack import Stack
from ops.terminal import confirmed
from ops.vendors.state import complete_state

app = Commands()


@app.add
def repair(
    stack: StackOption,
    *,
    yes: Yes = False,
    allow_danger: AllowDanger = False,
    break_lock: BreakLock = False,
) -> bool:
    """Revert manual changes, and finish the work of an interrupted or failed command."""
    refuse_during_maintenance(stack)
    if not stack.is_reachable() and (losses := Losses.of(stack)).cluster_lost:
        raise OpsError(
            f"`ops repair` cannot recover this cluster: {losses}. "
            "The status report shows how to recover it",
            commands.ops("status"),
        )
    break_locks(stack, force=break_lock)
    stack.forget()
    with acquire_lock_if_possible(stack, "repair"), variables(**{operation.COMMAND: "repair"}):
        complete_state(stack)
        _refuse_another_release(stack)
        stack.engine.preview()
        live = Live.of(stack)
        found = dangers(live.plan(stack, "repair")) if live.history.deployed else []
        fix = ways_to_proceed(found, commands.ops("repair"))
        require_consent(found, allowed=allow_danger, fix=fix)
        if not confirmed("Apply these changes?", yes=yes):
            return False
        stack.engine.up(message="repair")
    if fix := old_cluster.current.unfinished_move(stack):
        raise OpsError("the stack is repaired, but an earlier `ops move` is unfinished", fix)
    return True


def _refuse_another_release(stack: Stack) -> None:
    """Raise OpsError if `pulumi up` would undo an unfinished deploy or rollback.

    `ops deploy` and `ops rollback` write their commit to the stack file only after they succeed.
    Until then, `pulumi up` would deploy the previous commit.
    """
    history = stack.releases()
    if not (history.deployed and history.unfinished):
        return
    last = history.unfinished[-1]
    if last.rollback_to:
        raise OpsError(
            "the Pulumi state is repaired, but a rollback is unfinished", recovery(history)
        )
    if last.commit != (stack.settings.checked().release or ""):
        raise OpsError(
            f"the Pulumi state is repaired, but the deploy of {last.commit} is unfinished",
            f"to resume it: {commands.ops('deploy')} {last.commit}\n"
            f"       to abandon it: {recovery(history)}",
        )
