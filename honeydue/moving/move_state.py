"""Ensures that only `ops move` switches traffic or workers between an old cluster and this one.

`ops move` records its progress in the config key `honeydue:move` and in a ConfigMap. A Pulumi run
fails if its config disagrees with that ConfigMap or with DNS, because the config then comes from an
outdated Git clone.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

import pulumi
from lightkube.resources.core_v1 import ConfigMap

from honeydue import suggest
from honeydue.clients.cloudflare import Cloudflare, Record
from honeydue.clients.kubernetes.client import Kubernetes, Manifest, name_in
from honeydue.clients.kubernetes.cluster import shared_client
from honeydue.clients.pulumi.state import State
from honeydue.config.models.services import Service, Services
from honeydue.config.models.settings import Move, Settings
from honeydue.errors import OpsError, UnreachableError
from honeydue.moving.records import parked, serving_cluster, side_of
from honeydue.release.run.move_state import MoveState

PROGRESS: Final = "move"
"""The name of the ConfigMap in which `ops move` records how far the move has come."""


class Scaling:
    """Tells the drift check which background workers `ops move` has started or stopped.

    That command scales them before Pulumi's state is updated, which would look like drift.
    """

    def __init__(self, move: Move | None, services: Services, written: Mapping[str, Any]) -> None:
        moving = workers(move, services) if move else []
        self._workers = {service.name: service for service in moving}
        expected = {"users": move.users, "worker": move.worker, **written} if move else {}
        self._is_under_way = expected.get("users") != expected.get("worker")
        self._is_here = expected.get("worker") == "new"

    def expected(self, manifest: Manifest, live: Manifest) -> Manifest:
        """Return the manifest with the `replicas` or `suspend` value that `ops move` has set."""
        worker = self._workers.get(name_in(manifest))
        if not worker:
            return manifest
        if manifest["kind"] == "Deployment":
            field = "replicas"
            value = worker.replicas if self._is_here else 0
        elif manifest["kind"] == "CronJob":
            field = "suspend"
            value = worker.suspend or not self._is_here
        else:
            return manifest
        if self._is_under_way:
            value = live["spec"][field]
        return {**manifest, "spec": {**manifest["spec"], field: value}}


def read(settings: Settings, previous: State, *, from_history: bool) -> MoveState:
    """Return the hostnames and background workers that the old cluster still handles.

    Call this before declaring any resource. Raises OpsError if this Pulumi run would switch traffic
    or workers between the clusters, which only `ops move` may do.

    Settings `from_history` may predate the last `ops move`. The cluster's record of the move then
    overrides them, and Cloudflare is not queried.
    """
    move, zone, hosts = settings.move, settings.dns.zone, settings.hosts
    in_state = {record["name"] for record in previous.of_type(":DnsRecord")}
    names = {host: parked("new", host, zone) for host in hosts}
    waiting = [host for host in hosts if names[host] in in_state]
    if not (move or waiting) or not hosts:
        return MoveState()
    records = None if from_history else _records(settings)
    if records is not None:
        check_traffic(move, serving_cluster(hosts[0], records, zone))
        # A host added to the services config later also waits for the next `ops move`.
        old = {record.name for record in records if side_of(record) == "old"}
        waiting = [
            host for host in hosts if host in old or serving_cluster(host, records, zone) == "old"
        ]
    kubeconfig = previous.kubeconfig
    written = progress(shared_client(kubeconfig)) if kubeconfig else {}
    if move and written and from_history:
        move = move.model_copy(update={key: written[key] for key in ("users", "worker")})
    check_progress(move, written)
    if not move:
        return MoveState()
    if move.users == "old":
        waiting = hosts
    elif waiting and records is not None:
        pulumi.log.warn(
            f"the old cluster will serve {', '.join(waiting)} until the next `ops move`"
        )
    stopped = [] if move.worker == "new" else workers(move, settings.services)
    return MoveState(
        {host: names[host] for host in waiting},
        [service.name for service in stopped],
        Scaling(move, settings.services, written).expected,
    )


def workers(move: Move, services: Services) -> list[Service]:
    """Return the background and scheduled services, which must run in only one cluster."""
    return [
        service
        for service in services.values()
        if service.name in move.workers
        or service.schedule
        or (service.singleton and not service.port)
    ]


def progress(cluster: Kubernetes) -> Mapping[str, Any]:
    """Return the progress of the move, which `ops move` records in a ConfigMap.

    The result is empty if the ConfigMap does not exist or the cluster is unreachable.
    """
    try:
        written = cluster.find(ConfigMap, PROGRESS)
    except UnreachableError:
        return {}
    return (written.data if written else None) or {}


def check_traffic(move: Move | None, actual: str | None) -> None:
    """Raise OpsError unless the settings and DNS agree on which cluster serves the traffic."""
    if not move and actual == "old":
        raise OpsError(
            "honeydue:move is not set, but the old cluster still serves the traffic",
            f"git pull; if you removed that setting, restore it and run: {suggest.ops('move')}",
        )
    if move and actual not in (None, move.users):
        is_unfinished = move.users != move.worker
        raise _outdated(
            f"the {actual} cluster serves the traffic", move.users if is_unfinished else actual
        )


def check_progress(move: Move | None, written: Mapping[str, Any]) -> None:
    """Raise OpsError if the stack config has an outdated view of the move.

    `move` comes from the config, and `written` is what `ops move` last recorded in a ConfigMap.
    They must agree on which cluster serves the traffic, and on which runs the background workers.
    """
    expected = (move.users, move.worker) if move else ("new", "new")
    if written and expected != (written["users"], written["worker"]):
        where = (
            f"the last `ops move` recorded users: {written['users']}, worker: {written['worker']}"
        )
        raise _outdated(where, written["users"] if expected[0] == expected[1] else expected[0])


def command(to: str | None) -> str:
    """Return the command that moves traffic to the cluster `to`."""
    return suggest.ops("move --back" if to == "old" else "move")


def _outdated(actual: str, to: str | None) -> OpsError:
    return OpsError(
        f"honeydue:move is not up to date: {actual}. Nothing was changed",
        "run `git pull` to get the latest stack file. If `ops move` was killed, or its change to "
        f"that file was never committed, run: {command(to)}",
    )


def _records(settings: Settings) -> list[Record] | None:
    """Return the zone's DNS records, or None if Cloudflare is unreachable."""
    token = settings.cloudflare_token.get_secret_value()
    try:
        return Cloudflare(token, settings.dns.zone_id, optional=True).records()
    except UnreachableError as error:
        pulumi.log.warn(f"could not check which cluster serves the traffic: {error.what}")
        return None
