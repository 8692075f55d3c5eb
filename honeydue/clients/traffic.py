"""The requests of users, from Traefik's access log on each node."""

from __future__ import annotations

import json
import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final

from lightkube.resources.core_v1 import Pod

from honeydue.clients.cluster import Cluster
from honeydue.clients.kubernetes import NAMESPACE, SYSTEM, TRAEFIK_PODS
from honeydue.clients.objects import created, is_true, name_of, status_of
from honeydue.config.services import Table, row_of

MOST: Final = 10_000
"""So many of the newest requests are read from each node."""


@dataclass(frozen=True)
class Request:
    """One line of the access log. `failed`: with a 5xx that the client has not caused."""

    at: datetime
    address: str  # of the pod that has answered; "" when there was none
    seconds: float
    failed: bool
    host: str = ""
    path: str = "/"
    backend: str = ""  # Traefik's name of the Service; "" when the request has reached none


def requests(cluster: Cluster, since: datetime) -> list[Request]:
    """Of each node that answers."""
    seconds = round((datetime.now(UTC) - since).total_seconds()) + 1
    logged: list[Request] = []
    for pod in cluster.all(Pod, SYSTEM, labels=TRAEFIK_PODS):
        if is_true(pod, "Ready"):
            log = cluster.log(name_of(pod), SYSTEM, tailLines=MOST, sinceSeconds=seconds)
            logged += read(log)
    return [request for request in logged if request.at >= since]


def read(log: str) -> Iterator[Request]:
    for line in log.splitlines():
        with suppress(ValueError, LookupError, TypeError):  # Traefik's other lines
            entry = json.loads(line)
            yield Request(
                at=datetime.fromisoformat(entry["StartUTC"]),
                address=entry.get("ServiceAddr", "").rpartition(":")[0],
                seconds=entry["Duration"] / 1e9,
                failed=entry["DownstreamStatus"] >= 500 and not _is_caused_by_the_client(entry),
                host=entry.get("RequestHost", ""),
                path=entry.get("RequestPath", "/"),
                backend=entry.get("ServiceName", ""),
            )


def _is_caused_by_the_client(entry: Mapping[str, Any]) -> bool:
    """Traefik itself answers 502 when an upload breaks off, and 500 when a chunked one does or the
    request is malformed. Anybody can send such requests, so they say nothing about a release."""
    received = entry.get("RequestContentSize", 0)
    announced = entry.get("request_Content-Length")
    is_upload = bool(received) or entry.get("RequestMethod") in ("POST", "PUT", "PATCH")
    if entry["DownstreamStatus"] == 500:
        # Traefik's own answer has no type. A Traefik with older settings does not log that.
        content_type = entry.get("origin_Content-Type")
        is_untyped = is_upload if content_type is None else not content_type
        return is_untyped and entry.get("OriginContentSize") == len("Internal Server Error")
    is_incomplete = announced != str(received) if announced else is_upload
    return entry["DownstreamStatus"] in (502, 504) and is_incomplete


def answered_by(pods: Iterable[Pod], logged: Iterable[Request]) -> list[Request]:
    """Leaves out what an earlier pod has answered at the same address."""
    born = {status_of(pod).podIP: created(pod) for pod in pods}
    return [
        request
        for request in logged
        if request.address in born and request.at >= born[request.address]
    ]


def by_row(logged: Iterable[Request], table: Table) -> dict[str, list[Request]]:
    """Each row with a host → its requests, also those that Traefik has answered in its place."""
    rows: dict[str, list[Request]] = {name: [] for name in table if table[name].hosts}
    backends = {f"{NAMESPACE}-{name}-http@kubernetes": name for name in rows}
    for request in logged:
        if row := backends.get(request.backend) or row_of(table, request.host, request.path):
            rows[row].append(request)
    return rows


def percentile(logged: Sequence[Request], part: float) -> str:
    """The time within which this part of the requests was answered: `87 ms`."""
    seconds = sorted(request.seconds for request in logged)
    return f"{seconds[math.ceil(len(seconds) * part) - 1] * 1000:,.0f} ms" if logged else "-"
