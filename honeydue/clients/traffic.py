"""The requests of users, from Traefik's access log on each node."""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from lightkube.resources.core_v1 import Pod

from honeydue import health
from honeydue.clients.cluster import Cluster
from honeydue.clients.kubernetes import NAMESPACE, SYSTEM, TRAEFIK_PODS, path
from honeydue.clients.objects import is_true, name_of
from honeydue.config.services import Services, service_for
from honeydue.health import Request

MOST: Final = 10_000
"""So many of the newest requests are read from each node."""


class AccessLog(NamedTuple):
    """`is_complete`: False if a running Traefik's log could not be read, or none is running."""

    requests: list[Request]
    is_complete: bool


def read(cluster: Cluster, seconds: float) -> AccessLog:
    """Return the requests of the last `seconds` from all reachable nodes. Raises OpsError."""
    query = f"tailLines={MOST}&sinceSeconds={math.ceil(seconds) + 1}"
    responses = [
        cluster.try_request("GET", f"{path(Pod, name_of(pod), SYSTEM)}/log?{query}")
        for pod in cluster.all(Pod, SYSTEM, labels=TRAEFIK_PODS)
        if is_true(pod, "Ready")
    ]
    requests = [one for log in responses if log.ok for one in health.read_access_log(log.text)]
    return AccessLog(requests, bool(responses) and all(log.ok for log in responses))


def served_by(pods: Iterable[Pod], logged: Iterable[Request]) -> list[Request]:
    """Return the requests that these pods have served."""
    return health.served_by([pod.to_dict() for pod in pods], logged)


def by_service(logged: Iterable[Request], table: Services) -> dict[str, list[Request]]:
    """Each row with a host → its requests, also those that Traefik has answered in its place."""
    rows: dict[str, list[Request]] = {name: [] for name in table if table[name].hosts}
    backends = {f"{NAMESPACE}-{name}-http@kubernetes": name for name in rows}
    for request in logged:
        if row := backends.get(request.backend) or service_for(table, request.host, request.path):
            rows[row].append(request)
    return rows


def percentile(logged: Sequence[Request], part: float) -> str:
    """The time within which this part of the requests was answered: `87 ms`."""
    seconds = sorted(request.seconds for request in logged)
    return f"{seconds[math.ceil(len(seconds) * part) - 1] * 1000:,.0f} ms" if logged else "-"
