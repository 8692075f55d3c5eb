"""`python -m ops deploy --canary`: the rollout stops after its first new pod and asks you.

Three old pods and the new one then share the requests. Traefik's access log has their errors.
"""

from __future__ import annotations

import json
import subprocess
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from threading import Event
from typing import Final

from honeydue.errors import OpsError
from honeydue.kubernetes.catalogue import GATEKEEPER, NAME
from ops.common.cluster import Cluster, dig, is_true
from ops.common.stack import Stack
from ops.common.terminal import table

_DEPLOYMENT: Final = f"deployment/{GATEKEEPER}"
_HASH: Final = ("metadata", "labels", "pod-template-hash")
_QUESTION: Final = "\nEnter: look again   y: go on with all pods   n: back to the old release > "

Requests = Sequence[tuple[float, bool]]
"""Seconds, and whether it failed."""


def accepted(cluster: Cluster, old: Collection[str], over: Event) -> bool:
    """Waits for the first new pod, and asks. `old`: each `pod-template-hash` before the rollout.
    `over`: set when the rollout has ended without an answer."""
    while not _new_pods(cluster, old):
        if over.wait(0.5):
            return True
    cluster.kubectl("rollout", "pause", _DEPLOYMENT)
    while not any(is_true(pod, "Ready") for pod in _new_pods(cluster, old)):
        if over.wait(2):
            break
    answer = ""
    while answer not in ("y", "n") and not over.is_set():
        print(f"\n{compare(cluster, old)}")
        answer = input(_QUESTION).strip().lower()
    cluster.kubectl("rollout", "resume", _DEPLOYMENT)
    if answer == "y":
        return True
    cluster.kubectl("rollout", "undo", _DEPLOYMENT)
    return False


def end_pause(stack: Stack) -> None:
    """When nobody has answered, a paused rollout would stop the way back, too."""
    with suppress(OpsError), Cluster.open(stack) as cluster:  # usually it is not paused
        cluster.kubectl("rollout", "resume", _DEPLOYMENT)


def _new_pods(cluster: Cluster, old: Collection[str]) -> list[object]:
    pods = cluster.get("pods")["Pod"]
    return [
        pod
        for pod in pods
        if dig(pod, "metadata", "labels", NAME) == GATEKEEPER and dig(pod, *_HASH) not in old
    ]


def compare(cluster: Cluster, old: Collection[str]) -> str:
    """The requests of the old and the new pods, as Traefik has logged them."""
    sides = {
        str(dig(pod, "status", "podIP")): "old" if dig(pod, *_HASH) in old else "new"
        for pod in cluster.get("pods")["Pod"]
        if dig(pod, "metadata", "labels", NAME) == GATEKEEPER
    }
    words = ("logs", "--namespace=kube-system", "--selector=app.kubernetes.io/name=traefik")
    options = ("--tail=10000", "--since=10m", "--max-log-requests=20", "--ignore-errors")
    with cluster.start(*words, *options, stdout=subprocess.PIPE, errors="replace") as child:
        assert child.stdout is not None  # it is a pipe
        found = read(child.stdout, sides)
    return table(
        ("Pods", "Requests", "Errors", "Half within", "95 % within"),
        [_row(side, found.get(side, ())) for side in ("old", "new")],
    )


def read(log: Iterable[str], sides: Mapping[str, str]) -> dict[str, Requests]:
    """`sides`: the address of each pod → "old" or "new"."""
    found: dict[str, list[tuple[float, bool]]] = defaultdict(list)
    for line in log:
        if line.startswith('{"') and '"ServiceAddr"' in line:
            request = json.loads(line)
            side = sides.get(request["ServiceAddr"].rpartition(":")[0])
            if side:
                failed = request["DownstreamStatus"] >= 500
                found[side].append((request["Duration"] / 1e9, failed))
    return {side: sorted(requests) for side, requests in found.items()}


def _row(side: str, requests: Requests) -> tuple[str, ...]:
    if not requests:
        return side, "0", "-", "-", "-"
    errors = sum(failed for _, failed in requests) / len(requests)
    times = [
        f"{requests[int(part * (len(requests) - 1))][0] * 1000:.0f} ms" for part in (0.5, 0.95)
    ]
    return side, str(len(requests)), f"{errors:.1%}", *times
