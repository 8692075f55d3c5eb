"""Reads and records the progress of `ops move`, so that other commands do not interfere."""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from pydantic import ValidationError

from honeydue.clients.kubernetes.client import APPLY, Kubernetes
from honeydue.config.models.settings import Move
from honeydue.moving import move_state
from ops.moving.json_cluster import JsonCluster, path
from ops.pulumi.stack import Stack

MOVE: Final = "honeydue:move"


def of(stack: Stack) -> Move | None:
    """Return the `honeydue:move` setting, or None if it is unset or invalid.

    An invalid value is not reported here, because `pulumi preview` already reports it.
    """
    with suppress(ValidationError):
        return Move.model_validate(stack.settings.get(MOVE))
    return None


def unfinished(stack: Stack) -> str:
    """Return the command line that resumes an unfinished `ops move`, or else ""."""
    move = of(stack)
    return move_state.command(move.users) if move and move.users != move.worker else ""


def write(stack: Stack, cluster: JsonCluster | None, users: str, worker: str, replies: str) -> None:
    """Save the progress of the move from the old cluster to the new one.

    `users` is the cluster that serves the traffic, and `worker` the one that runs background tasks.
    Both are written to the stack file. If the new `cluster` is given, they are also stored in a
    ConfigMap there, together with the old cluster's recorded HTTP responses (`replies`).
    """
    stack.settings.set(MOVE, {**stack.settings.written()[MOVE], "users": users, "worker": worker})
    if cluster:
        manifest = {
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": move_state.PROGRESS},
        }
        data = {"users": users, "worker": worker, "replies": replies}
        api_path = f"{path('ConfigMap', move_state.PROGRESS)}?fieldManager=move&force=true"
        cluster.request(APPLY, api_path, {**manifest, "data": data})


def scaling(stack: Stack, cluster: Kubernetes) -> move_state.Scaling:
    move = of(stack)
    return move_state.Scaling(
        move, stack.settings.services, move_state.progress(cluster) if move else {}
    )
