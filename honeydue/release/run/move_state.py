"""The hosts and services that stay on an old cluster until `ops move` switches to this one."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from honeydue.clients.pulumi.state import State
from honeydue.config.models.settings import Settings
from honeydue.errors import OpsError
from honeydue.release.drift.detection import Expected, unmodified


@dataclass(frozen=True)
class MoveState:
    hosts: Mapping[str, str] = field(default_factory=dict)
    """Maps each hostname that the old cluster still serves to a temporary DNS name.

    This cluster's records use that name, such as `standby-api.…`, until traffic is switched over.
    """
    stopped: Sequence[str] = ()
    """The services that must not run pods or scheduled jobs in this cluster yet."""
    expected: Expected = unmodified


def read(settings: Settings, previous: State, *, from_history: bool) -> MoveState:  # noqa: ARG001
    """Return an empty MoveState: no hostname or service remains on an old cluster.

    This is the fallback for when the optional package honeydue/moving has been deleted
    (docs/moving-in.md). Raises OpsError if the settings still describe a move.
    """
    if settings.move:
        what = "honeydue:move is set, but the package that implements it, honeydue/moving, is gone"
        raise OpsError(what, "restore that package, or finish the move: docs/moving-in.md")
    return MoveState()
