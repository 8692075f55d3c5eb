"""Only `ops move` moves users and workers. Every other run leaves them where they are.

`ops move` writes its progress into `honeydue:move` and into a ConfigMap. A run refuses when its
settings disagree with that ConfigMap or with DNS: they come from a clone that has not pulled.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

import pulumi
from lightkube.resources.core_v1 import ConfigMap

from honeydue.clients import state
from honeydue.clients.cloudflare import Cloudflare, Record
from honeydue.clients.kubernetes import Kubernetes, Manifest, name_in
from honeydue.config.mode import is_rollback
from honeydue.config.services import Service, Services
from honeydue.config.settings import Move, Settings
from honeydue.errors import OpsError, UnreachableError
from honeydue.moving.records import parked, side_of, users_of
from honeydue.release.standby import Standby

PROGRESS: Final = "move"
"""The ConfigMap in the new cluster."""


class Scaling:
    """`ops move` starts and stops workers before Pulumi's state knows. That is no drift."""

    def __init__(self, move: Move | None, table: Services, written: Mapping[str, Any]) -> None:
        rows = workers(move, table) if move else []
        self._replicas = {row.name: row.replicas for row in rows}
        expected = {"users": move.users, "worker": move.worker, **written} if move else {}
        self._is_under_way = expected.get("users") != expected.get("worker")
        self._is_here = expected.get("worker") == "new"

    def expected(self, manifest: Manifest, live: Manifest) -> Manifest:
        """The manifest, as the move has changed it."""
        field = {"Deployment": "replicas", "CronJob": "suspend"}.get(manifest["kind"])
        if not field or name_in(manifest) not in self._replicas:
            return manifest
        value = {
            "replicas": self._replicas[name_in(manifest)] * self._is_here,
            "suspend": not self._is_here,
        }[field]
        value = live["spec"][field] if self._is_under_way else value
        return {**manifest, "spec": {**manifest["spec"], field: value}}


def read(settings: Settings) -> Standby:
    """Raises OpsError when this run would move users or workers. Call it before any resource."""
    move, zone, hosts = settings.move, settings.dns.zone, settings.hosts
    in_state = {record["name"] for record in state.of_type(":DnsRecord")}
    names = {host: parked("new", host, zone) for host in hosts}
    waiting = [host for host in hosts if names[host] in in_state]
    if not (move or waiting) or not hosts:
        return Standby()
    if (records := _records(settings)) is not None:
        check_users(move, users_of(hosts[0], records, zone))
        # A host that is added to the table later waits for the next `ops move`, too.
        old = {record.name for record in records if side_of(record) == "old"}
        waiting = [host for host in hosts if host in old or users_of(host, records, zone) == "old"]
    kubeconfig = state.outputs().get("adminKubeconfig")
    written = progress(Kubernetes(kubeconfig)) if kubeconfig else {}
    if move and written and is_rollback():  # The state may not know the last `ops move` yet.
        move = move.model_copy(update={key: written[key] for key in ("users", "worker")})
    check_progress(move, written)
    if not move:
        return Standby()
    if move.users == "old":
        waiting = hosts
    elif waiting and records is not None:
        pulumi.log.warn(f"{', '.join(waiting)} stays at the old cluster until the next `ops move`")
    rows = [] if move.worker == "new" else [row.name for row in workers(move, settings.services)]
    return Standby(
        {host: names[host] for host in waiting},
        rows,
        Scaling(move, settings.services, written).expected,
    )


def workers(move: Move, table: Services) -> list[Service]:
    """The rows that work without being asked, and so run in only one of the two clusters."""
    return [
        row
        for row in table.values()
        if row.name in move.workers or row.schedule or (row.singleton and not row.port)
    ]


def progress(cluster: Kubernetes) -> Mapping[str, Any]:
    """What `ops move` has written last. Empty before the first one, and without an answer."""
    try:
        written = cluster.find(ConfigMap, PROGRESS)
    except UnreachableError:
        return {}
    return (written.data if written else None) or {}


def check_users(move: Move | None, actual: str | None) -> None:
    """Raises OpsError unless the settings have users where DNS has them."""
    if not move and actual == "old":
        raise OpsError(
            "honeydue:move is not set, but users are still at the old cluster",
            "git pull; if you have removed that setting, put it back and run: ops move",
        )
    if move and actual not in (None, move.users):
        is_unfinished = move.users != move.worker
        raise _outdated(
            f"users are at the {actual} cluster", move.users if is_unfinished else actual
        )


def check_progress(move: Move | None, written: Mapping[str, Any]) -> None:
    """Raises OpsError unless the settings say what the last `ops move` has written."""
    expected = (move.users, move.worker) if move else ("new", "new")
    if written and expected != (written["users"], written["worker"]):
        where = (
            f"the last `ops move` has left users: {written['users']}, worker: {written['worker']}"
        )
        raise _outdated(where, written["users"] if expected[0] == expected[1] else expected[0])


def command(to: str | None) -> str:
    """The command that moves users to this side."""
    return "ops move --back" if to == "old" else "ops move"


def _outdated(actual: str, to: str | None) -> OpsError:
    return OpsError(
        f"honeydue:move is not up to date: {actual}. Nothing was changed",
        f"git pull; if that move was killed or never committed: {command(to)}",
    )


def _records(settings: Settings) -> list[Record] | None:
    """None when Cloudflare is not asked, or does not answer."""
    if is_rollback():
        return None
    token = settings.cloudflare_token.get_secret_value()
    try:
        return Cloudflare(token, settings.dns.zone_id, optional=True).records()
    except UnreachableError as error:
        pulumi.log.warn(f"could not check where users are: {error.what}")
        return None
