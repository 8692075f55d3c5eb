"""Switches traffic between the old cluster and this one by renaming DNS records.

Switching never deletes a record.

traffic is on    our records       the old cluster's
old              standby-api.…     api.…
new              api.…             old-api.…
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal

from honeydue.clients.cloudflare import CONSOLE, Record, is_ours
from honeydue.errors import OpsError

Side = Literal["old", "new"]


def parked(side: Side, host: str, zone: str) -> str:
    """Return the temporary name of one cluster's DNS records while the other serves `host`.

    For example, `old-api.…` for the old cluster, and `standby-api.…` for the new one.
    """
    prefix = "old" if side == "old" else "standby"
    return f"{prefix}.{zone}" if host == zone else f"{prefix}-{host}"


def side_of(record: Record) -> Side:
    return "new" if is_ours(record) else "old"


def serving_cluster(host: str, records: Sequence[Record], zone: str) -> Side | None:
    """Return which cluster, "old" or "new", serves this host. None if neither has a DNS record."""
    sides = {side_of(record) for record in records if record.name == host}
    if sides:
        return "new" if "new" in sides else "old"
    return "old" if any(record.name == parked("new", host, zone) for record in records) else None


def renames(
    records: Sequence[Record], zone: str, hosts: Sequence[str], to: Side
) -> list[tuple[Record, str]]:
    """Return the record renames that switch traffic to the cluster `to`.

    Raises OpsError if the first host, which is the primary service's, would be left without a
    record.
    """
    changes = []
    wildcard = to == "old" and any(record.name == f"*.{zone}" for record in records)
    for host in hosts:
        names = (host, parked(to, host, zone))
        target = [record for record in records if record.name in names and side_of(record) == to]
        source = [record for record in records if record.name == host and side_of(record) != to]
        if host == hosts[0] and source and not target and not wildcard:
            what = f"traffic was not switched: the {to} cluster has no DNS record {names[1]}"
            raise OpsError(what, f"check honeydue:move and the DNS records: {CONSOLE}")
        activated = [(record, host) for record in target if record.name != host]
        deactivated = [(record, parked(side_of(record), host, zone)) for record in source]
        # Cloudflare allows no other record with the same name as a CNAME.
        has_cname = any(record.type == "CNAME" for record in (*source, *target))
        if has_cname:
            changes += deactivated + activated
        else:
            changes += activated + deactivated
    return changes
