"""`ops deploy --canary`: the rollout stops after its first new pod and asks you.

The old pods of the primary and the new one then share the requests.
Traefik's access log has their errors.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from threading import Event
from typing import Final

from honeydue.clients.cluster import Cluster
from honeydue.clients.kubernetes import NAME, dig, is_true
from honeydue.errors import OpsError
from ops.cluster import traffic
from ops.terminal import say, table

_HASH: Final = ("metadata", "labels", "pod-template-hash")
_QUESTION: Final = "\nEnter: look again   y: go on with all pods   n: back to the old release > "


def accepted(cluster: Cluster, name: str, old: Collection[str], over: Event) -> bool:
    """Waits for the first new pod, and asks. `old`: each `pod-template-hash` before the rollout.
    `over`: set when the rollout has ended without an answer."""
    before = dig(cluster.find("Deployment", name), "spec", "template")
    if not before:  # It is new, and has no old pods to compare with.
        return True
    while not _new_pods(cluster, name, old):
        if over.wait(0.5):
            return True
    cluster.patch("Deployment", name, spec={"paused": True})
    while not any(is_true(pod, "Ready") for pod in _new_pods(cluster, name, old)):
        if over.wait(2):
            break
    answer = ""
    while answer not in ("y", "n") and not over.is_set():
        say(f"\n{compare(cluster, name, old)}")
        try:
            answer = input(_QUESTION).strip().lower()
        except (EOFError, OSError):  # The terminal is gone, so nobody will accept it.
            answer = "n"
    if answer != "y":
        cluster.patch("Deployment", name, spec={"template": before})
    end_pause(cluster, name)
    return answer == "y"


def end_pause(cluster: Cluster, name: str) -> None:
    """When nobody has answered, a paused rollout would stop the way back, too."""
    with suppress(OpsError):  # usually it is not paused
        cluster.patch("Deployment", name, spec={"paused": None})


def _new_pods(cluster: Cluster, name: str, old: Collection[str]) -> list[object]:
    pods = cluster.all("Pod")
    return [
        pod
        for pod in pods
        if dig(pod, "metadata", "labels", NAME) == name and dig(pod, *_HASH) not in old
    ]


def compare(cluster: Cluster, name: str, old: Collection[str]) -> str:
    """The requests of the old and the new pods, as Traefik has logged them."""
    requests = traffic.requests(cluster, datetime.now(UTC) - timedelta(minutes=10))
    pods = _new_pods(cluster, name, ())
    sides = {
        "old": [pod for pod in pods if dig(pod, *_HASH) in old],
        "new": [pod for pod in pods if dig(pod, *_HASH) not in old],
    }
    rows = [_row(side, traffic.answered_by(sides[side], requests)) for side in sides]
    return table(("Pods", "Requests", "Errors", "Half within", "95 % within"), rows)


def _row(side: str, requests: Sequence[traffic.Request]) -> tuple[str, ...]:
    if not requests:
        return side, "0", "-", "-", "-"
    errors = sum(request.failed for request in requests) / len(requests)
    times = [traffic.percentile(requests, part) for part in (0.5, 0.95)]
    return side, str(len(requests)), f"{errors:.1%}", *times
