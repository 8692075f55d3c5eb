"""`python -m ops repair`: completes a run that was killed, or that lost a vendor's answer.

It ends the killed run, completes Pulumi's state (ops/common/state.py), and applies what is missing.
"""

from __future__ import annotations

import re
import socket
import time
from contextlib import suppress

from honeydue.errors import OpsError
from ops.common.cluster import Cluster
from ops.common.command import Commands, Here, Yes
from ops.common.maintenance import refuse_second, unfinished
from ops.common.operation import end_killed
from ops.common.programs import run
from ops.common.stack import Stack
from ops.common.state import complete_state
from ops.common.terminal import confirmed

app = Commands()


@app.add
def repair(stack: Here, *, yes: Yes = False) -> bool:
    """Complete what a killed or failed command has left: its lock, Pulumi's state, the rest."""
    _refuse_during_maintenance(stack)
    if not unlock(stack, yes=yes) or not end_killed(stack, yes=yes):
        return False
    complete_state(stack)
    return finish(stack, "repair", yes=yes)


def _refuse_during_maintenance(stack: Stack) -> None:
    """`ops nodes` renames the DNS records of a node before it switches it off. A repair would name
    them back, and send users there."""
    plan = None
    with suppress(OpsError), Cluster.open(stack) as cluster:  # there may be none that answers
        plan = unfinished(cluster)
    refuse_second(plan)


def unlock(stack: Stack, *, yes: bool) -> bool:
    """Removes the lock that a killed run of Pulumi has left. False: that run is not to be ended."""
    locked = stack.locked()
    if not locked:
        return True
    print(locked.what)
    processes = [_process_here(holder) for holder in locked.holders]
    if processes and all(processes):
        print("Waiting until it has ended …", flush=True)
        while any(map(_is_alive, processes)):
            time.sleep(1)
    elif not confirmed("Was it killed, or is its machine gone?", yes=yes):
        return False
    stack.unlock()
    return True


def _process_here(holder: str) -> str:
    """Of `anna@laptop (pid 123)`, if this is that laptop; else ""."""
    found = re.fullmatch(r".*@(.+) \(pid (\d+)\)", holder)
    return found[2] if found and found[1] == socket.gethostname() else ""


def _is_alive(process: str) -> bool:
    state = run("ps", "-o", "stat=", "-p", process).stdout.strip()
    return bool(state) and not state.startswith("Z")  # Z: ended, and its parent has not noticed


def finish(stack: Stack, message: str, *, yes: bool) -> bool:
    """Applies what is still missing. A person has to see it, because it may take a killed release
    back."""
    if all(step.op.value == "same" for step in stack.preview()):
        return True
    if not confirmed("Do the rest?", yes=yes):
        return False
    stack.up(message=message)
    return True
