"""How far the move is, for the commands that must not get in its way."""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from honeydue.clients.cluster import Cluster
from honeydue.clients.kubernetes import APPLY, Object, name_of, path
from honeydue.config.settings import Move
from honeydue.errors import OpsError
from honeydue.moving import standby
from ops.pulumi.changes import table_of
from ops.pulumi.settings import PartialSettings
from ops.pulumi.stack import Stack

MOVE: Final = "honeydue:move"


def of(stack: Stack) -> Move | None:
    """None without an old cluster. A wrong setting has its error in every preview."""
    return PartialSettings(stack).move


def unfinished(stack: Stack) -> str:
    """The command that brings the workers to the users. Empty when they are there."""
    move = of(stack)
    return standby.command(move.users) if move and move.users != move.worker else ""


def write(stack: Stack, cluster: Cluster | None, users: str, worker: str, replies: str) -> None:
    """Into the settings, and into the new cluster unless that is lost."""
    stack.set(MOVE, {**stack.config()[MOVE], "users": users, "worker": worker})
    if cluster:
        about = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": standby.PROGRESS}}
        data = {"users": users, "worker": worker, "replies": replies}
        where = f"{path('ConfigMap', standby.PROGRESS)}?fieldManager=move&force=true"
        cluster.must(APPLY, where, {**about, "data": data})


class Scaling:
    """`ops move` starts and stops workers before Pulumi's state knows. That is no drift."""

    def __init__(self, stack: Stack, cluster: Cluster) -> None:
        move = of(stack)
        rows = standby.workers(move, table_of(stack.config())) if move else []
        self._replicas = {row.name: row.replicas for row in rows}
        expected = {"users": move.users, "worker": move.worker} if move else {}
        with suppress(OpsError):
            expected |= standby.progress(cluster) if move else {}
        self._is_under_way = expected.get("users") != expected.get("worker")
        self._is_here = expected.get("worker") == "new"

    def expected(self, manifest: Object, live: Object) -> Object:
        """The manifest, as the move has changed it."""
        field = {"Deployment": "replicas", "CronJob": "suspend"}.get(manifest["kind"])
        if not field or name_of(manifest) not in self._replicas:
            return manifest
        value = {
            "replicas": self._replicas[name_of(manifest)] * self._is_here,
            "suspend": not self._is_here,
        }[field]
        value = live["spec"][field] if self._is_under_way else value
        return {**manifest, "spec": {**manifest["spec"], field: value}}
