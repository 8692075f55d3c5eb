"""`python -m ops repair`: completes a run that was killed, or that lost a vendor's answer.

It ends the killed run, completes Pulumi's state (ops/pulumi/state.py), and applies what is missing.
"""

from __future__ import annotations

from contextlib import suppress

from honeydue.errors import OpsError
from ops.cli import BreakLock, Commands, Here, Yes
from ops.cluster.losses import Losses
from ops.cluster.maintenance import refuse_during_maintenance
from ops.cluster.operation import alone_if_possible, break_locks
from ops.pulumi.changes import unfinished_move
from ops.pulumi.stack import Stack
from ops.pulumi.state import complete_state, refresh_services
from ops.terminal import confirmed

app = Commands()


@app.add
def repair(stack: Here, *, yes: Yes = False, break_lock: BreakLock = False) -> bool:
    """Complete what a killed or failed command has left: its lock, Pulumi's state, the rest."""
    refuse_during_maintenance(stack)
    if (losses := Losses.of(stack)).cluster_lost:
        raise OpsError(f"this is more than a killed command: {losses}", "python -m ops status")
    break_locks(stack, force=break_lock)
    with alone_if_possible(stack, "repair"):
        return _complete(stack, yes=yes)


def _complete(stack: Stack, *, yes: bool) -> bool:
    complete_state(stack)
    with suppress(OpsError):  # the cluster may not answer yet
        refresh_services(stack)
    # A person has to see the rest, because it may take a killed release back.
    changes = any(step.op.value != "same" for step in stack.preview())
    if changes and not confirmed("Do the rest?", yes=yes):
        return False
    stack.up(message="repair", quiet=not changes)
    if fix := unfinished_move(stack):
        raise OpsError("Pulumi's part is repaired, but the worker has not followed the users", fix)
    return True
