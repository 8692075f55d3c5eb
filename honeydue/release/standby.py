"""What an old cluster still does in place of this one. honeydue/moving reads that."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from honeydue.config.settings import Settings
from honeydue.errors import OpsError
from honeydue.release.drift import Expected, as_declared


@dataclass(frozen=True)
class Standby:
    hosts: Mapping[str, str] = field(default_factory=dict)
    """A host that the old cluster serves → the name of our records meanwhile."""
    rows: Sequence[str] = ()
    """They have no pods here, and no schedule."""
    expected: Expected = as_declared


def read(settings: Settings) -> Standby:
    """Take the place of honeydue/moving after its deletion (docs/moving-in.md)."""
    if settings.move:
        what = "honeydue:move is set, and the code of the move was deleted"
        raise OpsError(what, "bring that code back, or end the move: docs/moving-in.md")
    return Standby()
