"""The lines that a check of `ops status` can yield."""

from __future__ import annotations

from typing import NamedTuple

from honeydue.errors import OpsError
from honeydue.health.findings import Fact, Finding


class Traffic(NamedTuple):
    """One service's requests, errors and latency in the last five minutes, for `ops status`."""

    service_name: str
    requests: str
    failed: str
    slow: str
    refused: str
    rate_limited: str
    percentile_95: str


Line = Fact | Finding | Traffic


def unreachable(source: str, error: OpsError, *, critical: bool = True) -> Finding:
    """Return the problem that `ops status` shows when it cannot query `source`, such as Hetzner."""
    return Finding(
        source, "could not be checked", error.what, error.fix, critical=critical, unknown=True
    )
