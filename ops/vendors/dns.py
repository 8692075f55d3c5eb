"""Takes nodes out of DNS and puts them back.

To stop traffic to a node such as `honeydue-2`, its DNS records are "parked": renamed from
`api.example.com` to `honeydue-2.api.example.com`. A renamed record keeps its ID, so Pulumi's state
stays valid, and `pulumi up` can restore the name.
"""

from __future__ import annotations

from collections.abc import Collection

from honeydue.clients.cloudflare import (
    CREATED_BY,
    Record,
    is_parked,
    node_of_record,
    parked_name,
    public_name,
)
from ops.pulumi.stack import Stack
from ops.vendors.state import pending_types


def set_parked(stack: Stack, nodes: Collection[str], *, parked: bool) -> None:
    """Stop or resume traffic to these nodes by renaming their Cloudflare DNS records.

    With `parked`, a record such as `api.example.com` becomes `<node>.api.example.com`. Otherwise it
    gets its public name back. All records change in one transaction. Raises OpsError.
    """
    cloudflare = stack.settings.cloudflare()
    name_of = parked_name if parked else public_name
    records = _records_of(stack, nodes)
    cloudflare.rename((one, name_of(one)) for one in records if one.name != name_of(one))


def take_out(stack: Stack, dead: Collection[str], *, others: Collection[str]) -> None:
    """Stop traffic to the `dead` nodes, without leaving DNS empty. Raises OpsError.

    `others` are the remaining nodes. If all of them are out of DNS, they are all put back.
    Otherwise their records are unchanged, because a node that was taken out earlier may also be
    down. All records change in one transaction.
    """
    records = _records_of(stack, [*dead, *others])
    remaining = [one for one in records if node_of_record(one) in others]
    to_restore = remaining if all(map(is_parked, remaining)) else []
    to_park = [one for one in records if node_of_record(one) in dead and not is_parked(one)]
    renames = [(one, public_name(one)) for one in to_restore]
    renames += [(one, parked_name(one)) for one in to_park]
    stack.settings.cloudflare().rename(renames)


def _records_of(stack: Stack, nodes: Collection[str]) -> list[Record]:
    comments = {f"{node}{CREATED_BY}{stack.name}" for node in nodes}
    return [one for one in stack.settings.cloudflare().records() if one.comment in comments]


def note_parked(stack: Stack, nodes: Collection[str]) -> None:
    """Record in Pulumi's state that these nodes' DNS records were renamed to stop their traffic.

    Later Pulumi updates then keep these nodes out of DNS.
    """
    if not nodes:
        return
    state = stack.backend.export()
    records = [
        entry
        for entry in state["resources"]
        if entry["type"].endswith(":DnsRecord") and node_of_record(entry["inputs"]) in nodes
    ]
    for entry in records:
        entry["inputs"]["name"] = entry["outputs"]["name"] = parked_name(entry["inputs"])
    if records and not pending_types(state):  # An import would drop pending operations.
        stack.backend.replace_state(state)
