"""One operation at a time: a ConfigMap in the cluster, which only one command can create.

Pulumi's own lock protects a single `pulumi up`. A deploy is several steps, and a second one in
between would undo the first.

Somebody may take a new lock while a question waits. So before we break a lock, we check that it
is still the same one.

The lock of a command that was killed says what was left undone. It stays until another command has
changed something.
"""

from __future__ import annotations

import getpass
import json
import os
import re
import socket
import sys
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from honeydue.clients.cluster import Cluster
from honeydue.clients.durations import ago
from honeydue.clients.kubernetes import NAMESPACE, Object, path
from honeydue.clients.log_lines import sanitize
from honeydue.clients.processes import run
from honeydue.errors import OpsError
from ops.pulumi.failures import IF_KILLED
from ops.pulumi.stack import Stack
from ops.terminal import confirmed

NAME: Final = "operation"


@dataclass(frozen=True)
class Operation:
    """Anybody who may write to the cluster can write these texts."""

    title: str  # the command, as it is typed
    user: str
    machine: str
    process: int
    since: datetime
    uid: str  # of its ConfigMap
    has_stopped: bool = False  # it has said so itself, or the operator has
    way_back: str = ""
    """Of a release: the time of the update that `rollback` returns to, if this one is killed."""

    @staticmethod
    def of(stack: Stack) -> Operation | None:
        try:
            return current(stack.connect())
        except OpsError:  # no cluster, or none that answers
            return None

    def __str__(self) -> str:
        return f"{self.title}, by {self.user} on {self.machine}, begun {ago(self.since)}"

    @property
    def is_local(self) -> bool:
        return self.machine == socket.gethostname()

    @property
    def killed(self) -> bool:
        """True when its process has ended. A process on another machine counts as alive."""
        return self.has_stopped or (self.is_local and not _is_alive(str(self.process)))


def current(cluster: Cluster) -> Operation | None:
    """The holder of the lock, or None. Raises OpsError."""
    config_map = cluster.find("ConfigMap", NAME)
    return _read(config_map) if config_map else None


def _read(config_map: Object) -> Operation:
    metadata, data = config_map["metadata"], config_map.get("data") or {}
    since = datetime.fromisoformat(metadata["creationTimestamp"])
    try:
        by = json.loads(data["by"])
        title, user, machine = (_printable(by[key]) for key in ("title", "user", "machine"))
        process = abs(int(by["process"]))
        since = min(since, datetime.fromisoformat(data.get("since") or since.isoformat()))
    except (LookupError, OverflowError, TypeError, ValueError):
        title, user, machine, process = "an unknown command", "somebody", "some machine", 0
    notes = {"has_stopped": "stopped" in data, "way_back": data.get("wayBack", "")}
    return Operation(title, user, machine, process, since, metadata["uid"], **notes)


def _printable(text: str) -> str:
    """Replaces a text that has more than words: nobody should paste it."""
    return text if re.fullmatch(r"[\w .@+-]{1,200}", text) else "(unreadable)"


def _holder(title: str) -> str:
    machine, process = socket.gethostname(), os.getpid()
    return json.dumps(
        {"title": title, "user": getpass.getuser(), "machine": machine, "process": process}
    )


@dataclass
class Lock:
    """The lock that this process holds."""

    cluster: Cluster
    operation: Operation
    killed: Operation | None
    """The command whose lock this one has replaced. Its note comes back if nothing is changed."""
    keep_after_exit: bool = False
    """Leaves it as the note of an unfinished command. It then stops nobody."""

    def rename(self, title: str, way_back: str) -> None:
        with suppress(OpsError):
            _patch_lock(self.cluster, self.operation, by=_holder(title), wayBack=way_back)


@contextmanager
def acquire_lock(stack: Stack, title: str, way_back: str = "") -> Iterator[Lock]:
    """Refuses while another command changes production."""
    cluster = stack.connect()
    killed = _remove_if_killed(cluster)
    lock = Lock(cluster, _create_lock(cluster, {"by": _holder(title), "wayBack": way_back}), killed)
    try:
        yield lock
    finally:
        with suppress(OpsError):
            if lock.keep_after_exit:
                _patch_lock(cluster, lock.operation, stopped="true")
            elif lock.killed and not stack.changes:
                _patch_lock(cluster, lock.operation, **_as_stopped(lock.killed))
            else:
                cluster.delete("ConfigMap", NAME, uid=lock.operation.uid)


def acquire_lock_if_possible(stack: Stack, title: str) -> AbstractContextManager[object]:
    """Takes the lock if its namespace exists. `repair`, `rebuild` and `move` also work when no
    cluster answers, and when the cluster is still empty."""
    possible = stack.outputs() and stack.connect().ask("GET", path("Namespace", NAMESPACE)).ok
    return acquire_lock(stack, title) if possible else nullcontext()


def _remove_if_killed(cluster: Cluster) -> Operation | None:
    other = current(cluster)
    if not other or not other.killed:
        return None
    cluster.delete("ConfigMap", NAME, uid=other.uid)
    return other


def _as_stopped(operation: Operation) -> dict[str, str]:
    by = {key: getattr(operation, key) for key in ("title", "user", "machine", "process")}
    since = operation.since.isoformat()
    return {"by": json.dumps(by), "wayBack": operation.way_back, "since": since, "stopped": "true"}


def _create_lock(cluster: Cluster, data: dict[str, str]) -> Operation:
    try:
        return _read(cluster.create("ConfigMap", NAME, data=data))
    except OpsError:
        if other := current(cluster):
            raise _held_by(other) from None
        raise


def _held_by(other: Operation) -> OpsError:
    return OpsError(f"another command changes production: {other}", IF_KILLED)


def _patch_lock(cluster: Cluster, operation: Operation, **data: str) -> None:
    """Does nothing when another command has the lock by now."""
    body = {"metadata": {"uid": operation.uid}, "data": data}
    cluster.must("PATCH", path("ConfigMap", NAME), body, also_ok=(404, 409, 422))


def break_locks(stack: Stack, *, force: bool) -> None:
    """Makes way for a command. Raises OpsError while another one may run. `force`: --break-lock."""
    break_cluster_lock(stack, force=force)
    break_pulumi_lock(stack, force=force)


def break_cluster_lock(stack: Stack, *, force: bool) -> Operation | None:
    """Returns the killed command, if there is one."""
    other = Operation.of(stack)
    if other is None or other.killed:
        return other
    if other.is_local and other.process == os.getpid():  # one command calls another
        return None
    if not force and (other.is_local or not _was_killed(_held_by(other))):
        raise _held_by(other)
    _patch_lock(stack.connect(), other, stopped="true")
    return Operation.of(stack)


def break_pulumi_lock(stack: Stack, *, force: bool) -> None:
    """Waits for a run of Pulumi on this machine."""
    dead = None
    while locked := stack.locked():
        # Pulumi Cloud names only the user, so the time tells two of their runs apart.
        holder = (locked.holders, [update.start_time for update in stack.history(1)])
        if holder == dead:
            stack.unlock()
            return
        processes = [_local_pid(name) for name in locked.holders]
        if processes and all(processes):
            if any(map(_is_alive, processes)):
                print(f"{sanitize(locked.what)}\nWaiting until it has ended …", flush=True)
            while any(map(_is_alive, processes)):
                time.sleep(1)
        elif not (force and dead is None) and not _was_killed(locked):
            raise locked
        dead = holder


def _was_killed(held: OpsError) -> bool:
    """Only a person at a terminal answers this. --yes does not."""
    question = f"{sanitize(held.what)}\nWas it killed, or is its machine gone?"
    return sys.stdin.isatty() and confirmed(question[0].upper() + question[1:], yes=False)


def _local_pid(holder: str) -> str:
    """The process id in `anna@laptop (pid 123)`. Empty on any other machine."""
    match = re.fullmatch(r".*@(.+) \(pid (\d+)\)", holder)
    return match[2] if match and match[1] == socket.gethostname() else ""


def _is_alive(process: str) -> bool:
    state = run("ps", "-o", "stat=", "-p", process).stdout.strip()
    return bool(state) and not state.startswith("Z")  # Z: ended, and its parent has not noticed
