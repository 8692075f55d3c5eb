"""One operation at a time: a ConfigMap in the cluster, which only one command can create.

Pulumi's own lock protects a single `pulumi up`. A deploy is several steps, and a second one in
between would undo the first.

Somebody may take a new lock while a question waits. So before we remove a lock, we check that it
is still the same one.
"""

from __future__ import annotations

import getpass
import json
import os
import re
import socket
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from honeydue.errors import OpsError
from honeydue.k3s.cluster import Cluster
from honeydue.kubernetes.client import NAMESPACE, Object, path
from ops.processes import run
from ops.pulumi.stack import Stack
from ops.terminal import ago, confirmed

NAME: Final = "operation"


@dataclass(frozen=True)
class Operation:
    title: str
    user: str
    machine: str
    process: int
    since: datetime
    uid: str  # of its ConfigMap

    @staticmethod
    def of(stack: Stack) -> Operation | None:
        try:
            return current(stack.connect())
        except OpsError:  # no cluster, or none that answers
            return None

    def __str__(self) -> str:
        return f"{self.title}, by {self.user} on {self.machine}, begun {ago(self.since)}"

    @property
    def killed(self) -> bool:
        """True when its process has ended. A process on another machine counts as alive."""
        if self.machine != socket.gethostname():
            return False
        return not _is_alive(str(self.process))


def current(cluster: Cluster) -> Operation | None:
    found = cluster.find("ConfigMap", NAME)
    return _read(found) if found else None


def _read(config_map: Object) -> Operation:
    about = config_map["metadata"]
    since = datetime.fromisoformat(about["creationTimestamp"])
    return Operation(**json.loads(config_map["data"]["by"]), since=since, uid=about["uid"])


@contextmanager
def alone(stack: Stack, title: str) -> Iterator[None]:
    """Refuses while another command changes production."""
    cluster = stack.connect()
    mine = _begin(cluster, title)
    try:
        yield
    finally:
        with suppress(OpsError):
            _end(cluster, mine)


def alone_if_possible(stack: Stack, title: str) -> AbstractContextManager[None]:
    """Takes the lock if its namespace exists. `repair`, `rebuild` and `move` also work when no
    cluster answers, and when the cluster is still empty."""
    possible = stack.outputs() and stack.connect().ask("GET", path("Namespace", NAMESPACE)).ok
    return alone(stack, title) if possible else nullcontext()


def _begin(cluster: Cluster, title: str) -> Operation:
    if (other := current(cluster)) and other.killed:
        _end(cluster, other)
    by = {
        "title": title,
        "user": getpass.getuser(),
        "machine": socket.gethostname(),
        "process": os.getpid(),
    }
    try:
        return _read(cluster.create("ConfigMap", NAME, data={"by": json.dumps(by)}))
    except OpsError:
        if other := current(cluster):
            raise OpsError(
                f"another command changes production: {other}",
                "wait until it ends; if it was killed: python -m ops repair",
            ) from None
        raise


def end_killed(stack: Stack, *, yes: bool = False) -> bool:
    """Ends a killed operation. Returns False when it still runs."""
    other = Operation.of(stack)
    if other is None:
        return True
    if not other.killed:
        print(f"Another command changes production: {other}")
        runs_here = other.machine == socket.gethostname()
        if runs_here or not confirmed("Was it killed, or is its machine gone?", yes=yes):
            return False
    _end(stack.connect(), other)
    return True


def _end(cluster: Cluster, operation: Operation) -> None:
    cluster.delete("ConfigMap", NAME, uid=operation.uid)


def unlock(stack: Stack, *, yes: bool) -> bool:
    """Removes the lock of a killed `pulumi`. Returns False when the operator says that it runs."""
    dead = None
    while locked := stack.locked():
        # Pulumi Cloud names only the user, so the time tells two of their runs apart.
        holder = (locked.holders, [update.start_time for update in stack.history(1)])
        if holder == dead:
            stack.unlock()
            break
        print(locked.what)
        processes = [_process_here(each) for each in locked.holders]
        if processes and all(processes):
            print("Waiting until it has ended …", flush=True)
            while any(map(_is_alive, processes)):
                time.sleep(1)
        elif not confirmed("Was it killed, or is its machine gone?", yes=yes):
            return False
        dead = holder
    return True


def _process_here(holder: str) -> str:
    """The process id in `anna@laptop (pid 123)`. Empty on any other machine."""
    found = re.fullmatch(r".*@(.+) \(pid (\d+)\)", holder)
    return found[2] if found and found[1] == socket.gethostname() else ""


def _is_alive(process: str) -> bool:
    state = run("ps", "-o", "stat=", "-p", process).stdout.strip()
    return bool(state) and not state.startswith("Z")  # Z: ended, and its parent has not noticed
