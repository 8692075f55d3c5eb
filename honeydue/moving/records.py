"""Users move between the old cluster and this one by the names of DNS records. None is deleted.

users are at     our records       the old cluster's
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
    """The name of a cluster's records while users are at the other one."""
    prefix = "old" if side == "old" else "standby"
    return f"{prefix}.{zone}" if host == zone else f"{prefix}-{host}"


def side_of(record: Record) -> Side:
    return "new" if is_ours(record) else "old"


def users_of(host: str, records: Sequence[Record], zone: str) -> Side | None:
    """The cluster that this host leads to. None when neither has a record for it."""
    sides = {side_of(record) for record in records if record.name == host}
    if sides:
        return "new" if "new" in sides else "old"
    return "old" if any(record.name == parked("new", host, zone) for record in records) else None


def renames(
    records: Sequence[Record], zone: str, hosts: Sequence[str], to: Side
) -> list[tuple[Record, str]]:
    """The new names that send users to this cluster. Raises OpsError if no record would be left for
    the first host, which is the primary's."""
    changes = []
    wildcard = to == "old" and any(record.name == f"*.{zone}" for record in records)
    for host in hosts:
        names = (host, parked(to, host, zone))
        target = [record for record in records if record.name in names and side_of(record) == to]
        source = [record for record in records if record.name == host and side_of(record) != to]
        if host == hosts[0] and source and not target and not wildcard:
            what = f"users stay where they are: the {to} cluster has no DNS record {names[1]}"
            raise OpsError(what, f"look at honeydue:move, and at the records: {CONSOLE}")
        coming = [(record, host) for record in target if record.name != host]
        leaving = [(record, parked(side_of(record), host, zone)) for record in source]
        # Cloudflare allows no other record beside a CNAME.
        has_cname = any(record.type == "CNAME" for record in (*source, *target))
        changes += leaving + coming if has_cname else coming + leaving
    return changes
