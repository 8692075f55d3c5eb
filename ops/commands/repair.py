"""`ops repair`: reverts drift, and resumes a run that was killed or lost a vendor's response.

It completes Pulumi's state (ops/vendors/state.py), and runs `pulumi up`.
"""

from __future__ import annotations

from honeydue.config import mode
from honeydue.errors import OpsError
from honeydue.release.dangers import dangers
from honeydue.release.rollback import recovery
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
    """Revert manual changes, and finish what a killed or failed command has left."""
    refuse_during_maintenance(stack)
    if not stack.is_reachable() and (losses := Losses.of(stack)).cluster_lost:
        raise OpsError(f"this is more than a killed command: {losses}", "ops status")
    break_locks(stack, force=break_lock)
    stack.forget()
    with acquire_lock_if_possible(stack, "repair"), variables(**{mode.COMMAND: "repair"}):
        complete_state(stack)
        _refuse_another_release(stack)
        stack.engine.preview()
        live = Live.of(stack)
        found = dangers(live.plan(stack, "repair")) if live.history.deployed else []
        require_consent(found, allowed=allow_danger, fix=ways_to_proceed(found, "ops repair"))
        if not confirmed("Apply these changes?", yes=yes):
            return False
        stack.engine.up(message="repair")
    if fix := old_cluster.current.unfinished_move(stack):
        raise OpsError("Pulumi's part is repaired, but the worker has not followed the users", fix)
    return True


def _refuse_another_release(stack: Stack) -> None:
    """The settings file gets the commit of a deploy or rollback only when that has succeeded."""
    history = stack.releases()
    if not (history.deployed and history.unfinished):
        return
    last = history.unfinished[-1]
    if last.rollback_to:
        raise OpsError("the state is repaired, but a rollback is unfinished", recovery(history))
    if last.commit != (stack.settings.checked().release or ""):
        raise OpsError(
            f"the state is repaired, but the deploy of {last.commit} is unfinished",
            f"to resume it: ops deploy {last.commit}\n       otherwise: {recovery(history)}",
        )
