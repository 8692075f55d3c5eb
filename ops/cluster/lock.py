"""One operation at a time: a ConfigMap in the cluster, which only one command can create.

Pulumi's own lock protects a single `pulumi up`. A deploy is several steps, and a second one in
between would undo the first.

Somebody may take a new lock while a question waits. So before we break a lock, we check that it
is still the same one.
"""

from __future__ import annotations

import getpass
import json
import os
import re
import socket
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress

from lightkube.models.meta_v1 import ObjectMeta
from lightkube.resources.core_v1 import ConfigMap, Namespace

from honeydue.clients.cluster import Cluster
from honeydue.clients.kubernetes import NAMESPACE, path
from honeydue.clients.lock import NAME, Operation, current, is_alive, read_lock
from honeydue.clients.log_lines import sanitize
from honeydue.errors import OpsError
from ops.pulumi.failures import IF_KILLED
from ops.pulumi.stack import Stack
from ops.terminal import confirmed


def _holder(title: str) -> str:
    who = {"user": getpass.getuser(), "machine": socket.gethostname(), "process": os.getpid()}
    return json.dumps({"title": title, **who})


@contextmanager
def acquire_lock(stack: Stack, title: str) -> Iterator[None]:
    """Refuses while another command changes production."""
    cluster = stack.connect()
    if (other := current(cluster)) and other.killed:
        cluster.delete(ConfigMap, NAME, uid=other.uid)
    operation = _create_lock(cluster, {"by": _holder(title)})
    try:
        yield
    finally:
        with suppress(OpsError):
            cluster.delete(ConfigMap, NAME, uid=operation.uid)


def acquire_lock_if_possible(stack: Stack, title: str) -> AbstractContextManager[object]:
    """Takes the lock if its namespace exists. `repair`, `rebuild` and `move` also work when no
    cluster answers, and when the cluster is still empty."""
    possible = stack.outputs() and stack.connect().try_request("GET", path(Namespace, NAMESPACE)).ok
    return acquire_lock(stack, title) if possible else nullcontext()


def _create_lock(cluster: Cluster, data: dict[str, str]) -> Operation:
    try:
        return read_lock(cluster.create(ConfigMap(metadata=ObjectMeta(name=NAME), data=data)))
    except OpsError:
        if other := current(cluster):
            raise _held_by(other) from None
        raise


def _held_by(other: Operation) -> OpsError:
    return OpsError(f"another command changes production: {other}", IF_KILLED)


def break_locks(stack: Stack, *, force: bool) -> None:
    """Makes way for a command. Raises OpsError while another one may run. `force`: --break-lock."""
    break_cluster_lock(stack, force=force)
    break_pulumi_lock(stack, force=force)


def break_cluster_lock(stack: Stack, *, force: bool) -> None:
    """Raises OpsError unless the lock is free, or its command was killed."""
    try:
        other = current(stack.connect())
    except OpsError:  # There is no cluster, or none that answers.
        return
    if other is None or other.killed:
        return
    if other.is_local and other.process == os.getpid():  # one command calls another
        return
    if not force and (other.is_local or not _was_killed(_held_by(other))):
        raise _held_by(other)
    stack.connect().delete(ConfigMap, NAME, uid=other.uid)


def break_pulumi_lock(stack: Stack, *, force: bool) -> None:
    """Waits for a run of Pulumi on this machine."""
    dead = None
    while locked := stack.backend.locked():
        # Pulumi Cloud names only the user, so the time tells two of their runs apart.
        holder = (locked.holders, [update.start_time for update in stack.backend.history(1)])
        if holder == dead:
            stack.backend.unlock()
            return
        processes = [_local_pid(name) for name in locked.holders]
        if processes and all(processes):
            _wait_for_processes(processes, locked)
        elif not (force and dead is None) and not _was_killed(locked):
            raise locked
        dead = holder


def _wait_for_processes(processes: Sequence[str], locked: OpsError) -> None:
    if any(map(is_alive, processes)):
        print(f"{sanitize(locked.what)}\nWaiting until it has ended …", flush=True)
    while any(map(is_alive, processes)):
        time.sleep(1)


def _was_killed(held: OpsError) -> bool:
    """Only a person at a terminal answers this. --yes does not."""
    question = f"{sanitize(held.what)}\nWas it killed, or is its machine gone?"
    return sys.stdin.isatty() and confirmed(question[0].upper() + question[1:], yes=False)


def _local_pid(holder: str) -> str:
    """The process id in `anna@laptop (pid 123)`. Empty on any other machine."""
    match = re.fullmatch(r".*@(.+) \(pid (\d+)\)", holder)
    return match[2] if match and match[1] == socket.gethostname() else ""
