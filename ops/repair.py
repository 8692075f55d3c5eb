"""`ops repair`: completes a run that was killed, or that lost a vendor's answer.

It goes on with a killed `deploy` or `rollback`. After any other run, it completes Pulumi's state
(ops/pulumi/state.py), and applies what is missing.
"""

from __future__ import annotations

from contextlib import suppress

from honeydue.errors import OpsError
from ops.cluster import drift
from ops.cluster.losses import Losses
from ops.cluster.maintenance import refuse_during_maintenance
from ops.command import BreakLock, Commands, StackOption, Yes
from ops.deploy import deploy
from ops.lock import Operation, acquire_lock_if_possible, break_locks
from ops.moving import progress
from ops.pulumi.history import updates
from ops.pulumi.stack import Stack
from ops.pulumi.state import complete_state, refresh_jobs
from ops.release.rollout import Rollout
from ops.release.unfinished import Command, unfinished_release
from ops.rollback import rollback
from ops.terminal import Clock, confirmed, say

app = Commands()


@app.add
def repair(stack: StackOption, *, yes: Yes = False, break_lock: BreakLock = False) -> int:
    """Complete what a killed or failed command has left: its lock, Pulumi's state, the rest."""
    refuse_during_maintenance(stack)
    drifts = _drifts(stack)
    if drifts is None and (losses := Losses.of(stack)).cluster_lost:
        raise OpsError(f"this is more than a killed command: {losses}", "ops status")
    break_locks(stack, force=break_lock)
    stack.forget()
    killed = Operation.of(stack)
    if command := killed and unfinished_release(
        killed, updates(stack), stack.state(), drifts or ()
    ):
        return _go_on(stack, command, yes=yes)
    with acquire_lock_if_possible(stack, "repair"):
        return _complete(stack, yes=yes)


def _drifts(stack: Stack) -> list[drift.Drift] | None:
    """None when no cluster answers."""
    try:
        return drift.compare(stack, stack.connect())
    except OpsError:
        return None


def _go_on(stack: Stack, command: Command, *, yes: bool) -> int:
    """The settings still name the release before it, so `pulumi up` would take it back."""
    say(f"`{command.line}` has not ended, and goes on now.")
    if command.name == "rollback":
        return rollback(stack, service=command.service, yes=yes)
    say(stack.addressed(f"To take it back instead: ops {command.rollback}\n"))
    options = {
        name: f"--{name.replace('_', '-')}" in command.line for name in ("no_rollback", "canary")
    }
    return deploy(stack, command.commit, service=command.service, yes=yes, **options)


def _complete(stack: Stack, *, yes: bool) -> bool:
    complete_state(stack)
    with suppress(OpsError):  # the cluster may not answer yet
        refresh_jobs(stack)
    changes = any(step.op.value != "same" for step in stack.preview())
    drifts = _drifts(stack) or []
    for drifted in drifts:
        say(f"{'To restore' if drifted.manifest else 'To delete'}: {drifted.name}: {drifted}")
    if (changes or drifts) and not confirmed("Do the rest?", yes=yes):
        return False
    if drifts:
        rollout = Rollout(stack, stack.connect(), Clock(), fail_fast=False)
        rollout.prepare(drifts)
    stack.up(message="repair", quiet=not changes)
    if drifts:
        with rollout.watched():
            rollout.revert_drift()
    if fix := progress.unfinished(stack):
        raise OpsError("Pulumi's part is repaired, but the worker has not followed the users", fix)
    return True
