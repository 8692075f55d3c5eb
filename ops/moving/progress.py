"""How far the move is, for the commands that must not get in its way."""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from pydantic import ValidationError

from honeydue.clients.kubernetes import APPLY, Kubernetes
from honeydue.config.settings import Move
from honeydue.moving import standby
from ops.moving.json_cluster import Cluster, path
from ops.pulumi.stack import Stack

MOVE: Final = "honeydue:move"


def of(stack: Stack) -> Move | None:
    """None without an old cluster. A wrong setting has its error in every preview."""
    with suppress(ValidationError):
        return Move.model_validate(stack.settings.get(MOVE))
    return None


def unfinished(stack: Stack) -> str:
    """The command that brings the workers to the users. Empty when they are there."""
    move = of(stack)
    return standby.command(move.users) if move and move.users != move.worker else ""


def write(stack: Stack, cluster: Cluster | None, users: str, worker: str, replies: str) -> None:
    """Into the settings, and into the new cluster unless that is lost."""
    stack.settings.set(MOVE, {**stack.settings.written()[MOVE], "users": users, "worker": worker})
    if cluster:
        about = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": standby.PROGRESS}}
        data = {"users": users, "worker": worker, "replies": replies}
        where = f"{path('ConfigMap', standby.PROGRESS)}?fieldManager=move&force=true"
        cluster.request(APPLY, where, {**about, "data": data})


def scaling(stack: Stack, cluster: Kubernetes) -> standby.Scaling:
    move = of(stack)
    return standby.Scaling(move, stack.settings.services, standby.progress(cluster) if move else {})
