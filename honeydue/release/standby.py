"""The hosts and services that the old cluster still handles during a move (honeydue/moving)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from honeydue.config.settings import Settings
from honeydue.errors import OpsError
from honeydue.release.drift import Expected, as_declared


@dataclass(frozen=True)
class Standby:
    hosts: Mapping[str, str] = field(default_factory=dict)
    """Maps each host that the old cluster serves to the temporary name of our DNS records."""
    stopped: Sequence[str] = ()
    """The services that must not run pods or scheduled jobs in this cluster yet."""
    expected: Expected = as_declared


def read(settings: Settings) -> Standby:
    """Return an empty Standby. Used once honeydue/moving is deleted (docs/moving-in.md)."""
    if settings.move:
        what = "honeydue:move is set, but honeydue/moving was deleted"
        raise OpsError(what, "restore that package, or finish the move: docs/moving-in.md")
    return Standby()
