"""Users move between the old cluster and this one by the names of DNS records. None is deleted.

    honeydue:move.users     our records            the old cluster's
    old                     standby-api.…          api.…
    new                     api.…                  old-api.…

`pulumi up` and `ops move` both ask `renames`, so either one completes the other.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from honeydue.cloudflare.client import CONSOLE, Record
from honeydue.errors import OpsError

MADE_BY: Final = ", made by Pulumi stack "
"""Stands in the comment of each of our records, between the node's name and the stack's."""


def parked(side: str, host: str, zone: str) -> str:
    """The name of the "old" or "new" cluster's records while users are at the other one."""
    prefix = "old" if side == "old" else "standby"
    return f"{prefix}.{zone}" if host == zone else f"{prefix}-{host}"


def side_of(record: Record) -> str:
    return "new" if MADE_BY in (record.get("comment") or "") else "old"


def renames(
    records: Sequence[Record], zone: str, hosts: Sequence[str], to: str
) -> list[tuple[Record, str]]:
    """The new names that send users `to` "old" or "new". Raises OpsError if no record would be left
    for the first host, which is the primary's."""
    found = []
    wildcard = to == "old" and any(each["name"] == f"*.{zone}" for each in records)
    for host in hosts:
        names = (host, parked(to, host, zone))
        target = [each for each in records if each["name"] in names and side_of(each) == to]
        source = [each for each in records if each["name"] == host and side_of(each) != to]
        if host == hosts[0] and source and not target and not wildcard:
            what = f"users stay where they are: the {to} cluster has no DNS record {names[1]}"
            raise OpsError(what, f"look at honeydue:move, and at the records: {CONSOLE}")
        coming = [(each, host) for each in target if each["name"] != host]
        leaving = [(each, parked(side_of(each), host, zone)) for each in source]
        # Cloudflare allows no other record beside a CNAME.
        alone = any(each["type"] == "CNAME" for each in (*source, *target))
        found += leaving + coming if alone else coming + leaving
    return found


def other_hosts(records: Sequence[Record], hosts: Sequence[str]) -> list[str]:
    """The proxied hosts that this program does not serve. The zone's settings hold for them too."""
    names = {each["name"] for each in records if each.get("proxied") and side_of(each) == "old"}
    return sorted(names.difference(hosts))
