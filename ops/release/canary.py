"""`ops deploy --canary`: the rollout stops after its first new pod and asks you.

The old pods of the primary and the new one then share the requests.
Traefik's access log has their errors.
"""

from __future__ import annotations

import sys
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from threading import Event, Thread
from typing import Final

from lightkube.resources.apps_v1 import Deployment
from lightkube.resources.core_v1 import Pod

from honeydue.clients import traffic
from honeydue.clients.cluster import Cluster
from honeydue.clients.kubernetes import NAME
from honeydue.clients.objects import filled, is_true, label
from honeydue.config.changes import SERVICES
from honeydue.errors import OpsError
from ops.pulumi.stack import Stack
from ops.terminal import read_line, say, table

_HASH: Final = "pod-template-hash"
_QUESTION: Final = "\nEnter: look again   y: go on with all pods   n: back to the old release > "


def choose_primary(stack: Stack) -> str:
    """Return the row that gets the canary. Raises OpsError."""
    if not sys.stdin.isatty():
        what = "--canary asks you whether to go on, and there is no terminal to ask on"
        raise OpsError(what, "run it in a terminal, or without --canary")
    for row in stack.settings.table.values():
        if row.primary and not row.singleton:
            return row.name
    raise OpsError(
        "a canary is a pod of the primary, and this release has no primary with rolling updates",
        f"run it without --canary, or: pulumi config set --path {SERVICES}.ROW.primary true",
    )


@contextmanager
def with_canary(cluster: Cluster, name: str) -> Iterator[None]:
    """Pause this Deployment's next rollout, and ask. An empty `name` means no canary.

    A rejection brings the old pod template back, and the program's wait fails on that.
    """
    before = cluster.find(Deployment, name) if name else None
    if not before:  # A new one has no old pods to compare with.
        yield
        return
    old = {label(pod, _HASH) for pod in cluster.all(Pod)}
    over = Event()

    def watch() -> None:
        while not over.wait(0.5):
            try:
                if _new_pods(cluster, name, old):
                    undo = {"template": filled(before.spec).template}
                    spec = {} if _is_accepted(cluster, name, old, over) else undo
                    if not over.is_set():
                        cluster.patch(Deployment, name, spec={**spec, "paused": None})
                    return
            except OpsError as error:
                say(f"The canary cannot be watched just now: {error.what}", "yellow")

    Thread(target=watch, daemon=True).start()  # Its question may never be answered.
    try:
        yield
    finally:
        over.set()


def _is_accepted(cluster: Cluster, name: str, old: Collection[str], over: Event) -> bool:
    """Pause, and ask. `old`: each `pod-template-hash` before the rollout. `over`: set when the
    rollout has ended without an answer."""
    cluster.patch(Deployment, name, spec={"paused": True})
    while not any(is_true(pod, "Ready") for pod in _new_pods(cluster, name, old)):
        if over.wait(2):
            break
    answer = ""
    while answer not in ("y", "n") and not over.is_set():
        say(f"\n{compare(cluster, name, old)}")
        try:
            answer = read_line(_QUESTION).strip().lower()
        except (EOFError, OSError):  # The terminal is gone, so nobody will accept it.
            answer = "n"
    return answer == "y"


def _new_pods(cluster: Cluster, name: str, old: Collection[str]) -> list[Pod]:
    return [pod for pod in cluster.all(Pod, labels={NAME: name}) if label(pod, _HASH) not in old]


def compare(cluster: Cluster, name: str, old: Collection[str]) -> str:
    """The requests of the old and the new pods, as Traefik has logged them."""
    requests = traffic.requests(cluster, datetime.now(UTC) - timedelta(minutes=10))
    pods = _new_pods(cluster, name, ())
    sides = {
        "old": [pod for pod in pods if label(pod, _HASH) in old],
        "new": [pod for pod in pods if label(pod, _HASH) not in old],
    }
    rows = [_row(side, traffic.answered_by(sides[side], requests)) for side in sides]
    return table(("Pods", "Requests", "Errors", "p50", "p95"), rows)


def _row(side: str, requests: Sequence[traffic.Request]) -> tuple[str, ...]:
    if not requests:
        return side, "0", "-", "-", "-"
    errors = sum(request.failed for request in requests) / len(requests)
    times = [traffic.percentile(requests, part) for part in (0.5, 0.95)]
    return side, str(len(requests)), f"{errors:.1%}", *times
