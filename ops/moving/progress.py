"""Reads and records the progress of a move, so that other commands do not interfere with it."""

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
    """Return the `honeydue:move` setting, or None if it is unset or invalid.

    Every preview already reports an invalid setting.
    """
    with suppress(ValidationError):
        return Move.model_validate(stack.settings.get(MOVE))
    return None


def unfinished(stack: Stack) -> str:
    """Return the command that resumes an unfinished move, or "" if there is none."""
    move = of(stack)
    return standby.command(move.users) if move and move.users != move.worker else ""


def write(stack: Stack, cluster: Cluster | None, users: str, worker: str, replies: str) -> None:
    """Record the move's progress in the stack file and, if it is reachable, in the new cluster."""
    stack.settings.set(MOVE, {**stack.settings.written()[MOVE], "users": users, "worker": worker})
    if cluster:
        manifest = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": standby.PROGRESS}}
        data = {"users": users, "worker": worker, "replies": replies}
        api_path = f"{path('ConfigMap', standby.PROGRESS)}?fieldManager=move&force=true"
        cluster.request(APPLY, api_path, {**manifest, "data": data})


def scaling(stack: Stack, cluster: Kubernetes) -> standby.Scaling:
    move = of(stack)
    return standby.Scaling(move, stack.settings.services, standby.progress(cluster) if move else {})
