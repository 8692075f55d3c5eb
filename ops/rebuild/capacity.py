"""Chooses the servers to order, and alternatives if Hetzner has none. All functions are pure."""

from __future__ import annotations

from honeydue.config.models.cluster import ClusterSettings
from honeydue.hetzner import stock
from honeydue.hetzner.stock import Placement
from honeydue.release.planning.advice import NEXT_LINE
from ops.rebuild.facts import Account
from ops.rebuild.options import Options
from ops.terminal import aligned


def orders(cluster: ClusterSettings, account: Account, options: Options) -> dict[str, Placement]:
    """Return the placement of each node that has no server."""
    return {
        node.name: Placement(
            options.server_type or node.server_type, options.location or cluster.location_of(node)
        )
        for node in cluster.nodes
        if node.name not in account.server_names
    }


def addresses_of(node: str) -> list[str]:
    return [f"{node}-ipv4", f"{node}-ipv6"]


def relocated(to_order: dict[str, Placement], account: Account) -> list[str]:
    """Return the nodes that will change location, and therefore need new addresses."""
    moved = []
    for name, placement in to_order.items():
        locations = {account.address_locations.get(address) for address in addresses_of(name)}
        if locations - {None, placement.location}:
            moved.append(name)
    return moved


def alternatives(wanted: Placement, account: Account) -> dict[Placement, str]:
    """Return what could be ordered instead, each with an aligned line about its size and price."""
    offers = stock.alternatives(wanted, account.server_types)
    rows = [
        (
            str(offer.placement),
            offer.size,
            f"{account.currency} {offer.price:.2f} a month",
            "" if offer.placement.location == wanted.location else "new addresses",
        )
        for offer in offers
    ]
    return {offer.placement: line for offer, line in zip(offers, aligned(rows), strict=True)}


def advice(wanted: Placement, account: Account, options: Options) -> str:
    """Return a fix that lists each alternative with the command that orders it."""
    lines = []
    for placement, line in alternatives(wanted, account).items():
        lines += [line, f"  {options.command(**placement._asdict())}"]
    return NEXT_LINE.join(lines) or "Hetzner has no alternative now. Rerun the command later"
