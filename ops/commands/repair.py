"""`ops repair`: completes a run that was killed, or that lost a vendor's answer.

It completes Pulumi's state (ops/vendors/state.py), and runs `pulumi up`.
"""

from __future__ import annotations

from honeydue.errors import OpsError
from ops.cluster import old_cluster
from ops.cluster.lock import acquire_lock_if_possible, break_locks
from ops.cluster.losses import Losses
from ops.cluster.maintenance import refuse_during_maintenance
from ops.command import AllowDanger, BreakLock, Commands, StackOption, Yes
from ops.pulumi.dangers import dangers_of, require_consent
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
    """Complete what a killed or failed command has left: its lock, Pulumi's state, the rest."""
    refuse_during_maintenance(stack)
    answers = stack.outputs() and stack.connect().try_request("GET", "/version").ok
    if not answers and (losses := Losses.of(stack)).cluster_lost:
        raise OpsError(f"this is more than a killed command: {losses}", "ops status")
    break_locks(stack, force=break_lock)
    stack.forget()
    with acquire_lock_if_possible(stack, "repair"):
        complete_state(stack)
        _refuse_another_release(stack)
        stack.engine.preview()
        require_consent(dangers_of(stack), allowed=allow_danger)
        if not confirmed("Do the rest?", yes=yes):
            return False
        stack.engine.up(message="repair")
    if fix := old_cluster.current.unfinished_move(stack):
        raise OpsError("Pulumi's part is repaired, but the worker has not followed the users", fix)
    return True


def _refuse_another_release(stack: Stack) -> None:
    """The settings file has the commit of a deploy or rollback only when that has ended."""
    history = stack.releases()
    if not history.has_left_a_record:
        return
    attempt = history.attempt
    if attempt.rollback_to:
        raise OpsError("the state is repaired, but a rollback has not ended", "ops rollback")
    if attempt.commit != (stack.settings.checked().release or ""):
        raise OpsError(
            f"the state is repaired, but the release of {attempt.commit} has not ended",
            f"go on with it: ops deploy {attempt.commit}\n       Or take it back: ops rollback",
        )
