"""Determines which server types Hetzner currently has available, and at what price."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from hcloud.server_types import ServerType

from honeydue import suggest
from honeydue.clients.kubernetes.objects import filled
from honeydue.config.models.cluster import ZONES, ClusterSettings
from honeydue.errors import NEXT_LINE, OpsError

CORES: Final = 4
MEMORY_GB: Final = 8
"""CORES and MEMORY_GB are the minimum size of a server type that is suggested as an alternative."""
_SUGGESTIONS: Final = 3  # in the same location, and as many elsewhere


class Placement(NamedTuple):
    server_type: str
    location: str

    def __str__(self) -> str:
        return f"{self.server_type} in {self.location}"


class Offer(NamedTuple):
    """An available server type. `price` is monthly, excluding VAT, in the account's currency."""

    price: float
    placement: Placement
    size: str


class Order(NamedTuple):
    """The servers to order with one placement."""

    placement: Placement
    names: Sequence[str]


def orders(cluster: ClusterSettings, names: Collection[str]) -> list[Order]:
    """Group these nodes by their server type and location."""
    groups: dict[Placement, list[str]] = {}
    for node in cluster.nodes:
        if node.name in names:
            placement = Placement(node.server_type, cluster.location_of(node))
            groups.setdefault(placement, []).append(node.name)
    return [Order(placement, group) for placement, group in groups.items()]


def sold_out(
    cluster: ClusterSettings, names: Collection[str], types: Sequence[ServerType], *, listed: bool
) -> Iterator[OpsError]:
    """Report the servers for these nodes that are listed as unavailable, with alternatives."""
    for order in orders(cluster, names):
        if not is_available(order.placement, types):
            what = f"{order.placement} is listed as unavailable for {', '.join(order.names)}"
            yield OpsError(what, how_to_order_another(cluster, order, types, listed=listed))


def how_to_order_another(
    cluster: ClusterSettings, order: Order, types: Sequence[ServerType], *, listed: bool
) -> str:
    """Return a fix that lists each available alternative, with the commands that select it.

    `listed` is False if the stack file relies on the default nodes. Pulumi can set a field only in
    an existing list, so the commands then write that list first.
    """
    wanted, lines = order.placement, []
    for offer in alternatives(wanted, types):
        server_type, location = offer.placement
        settings = {}
        for index, node in enumerate(cluster.nodes):
            path = f"honeydue:cluster.nodes[{index}]"
            if not listed:
                settings[f"{path}.name"] = node.name
            if node.name in order.names and server_type != wanted.server_type:
                settings[f"{path}.serverType"] = server_type
            if node.name in order.names and location != wanted.location:
                settings[f"{path}.location"] = location
        commands = [
            suggest.pulumi(f"config set --path '{path}' {new}") for path, new in settings.items()
        ]
        about = f"{offer.size}, {offer.price:.2f} a month"
        if location != wanted.location:
            about += ", new addresses"
        lines.append(f"{offer.placement} ({about}): {' && '.join(commands)}")
    if not lines:
        return "Hetzner lists no alternative now. If the order fails, rerun the command later"
    return NEXT_LINE.join(["to order another, set one of these, and rerun the command:", *lines])


def exists(wanted: Placement, types: Sequence[ServerType]) -> bool:
    return wanted in {
        (kind.name, place.location.name) for kind in types for place in filled(kind.locations)
    }


def is_available(wanted: Placement, types: Sequence[ServerType]) -> bool:
    """Return Hetzner's hint about its stock. An order can succeed or fail regardless."""
    return any(
        (kind.name, place.location.name) == wanted and place.available
        for kind in types
        for place in filled(kind.locations)
    )


def alternatives(wanted: Placement, types: Sequence[ServerType]) -> list[Offer]:
    """Return the cheapest available server types to suggest instead of `wanted`.

    Those in the same location come first, followed by others in the same Hetzner network zone.
    """
    offers = sorted(offer for kind in types for offer in _offers(kind) if offer.placement != wanted)
    local = [offer for offer in offers if offer.placement.location == wanted.location]
    nearby = [
        offer
        for offer in offers
        if offer not in local and ZONES.get(offer.placement.location) == ZONES[wanted.location]
    ]
    return local[:_SUGGESTIONS] + nearby[:_SUGGESTIONS]


def _offers(kind: ServerType) -> list[Offer]:
    if kind.architecture != "x86" or filled(kind.cores) < CORES or filled(kind.memory) < MEMORY_GB:
        return []
    size = f"{kind.cores} vCPU, {kind.memory:g} GB"
    placements = [
        Placement(filled(kind.name), filled(place.location.name))
        for place in filled(kind.locations)
        if place.available and not place.deprecation
    ]
    prices = filled(kind.prices)
    return [
        Offer(monthly_price(prices, placement.location), placement, size)
        for placement in placements
    ]


def monthly_price(prices: Sequence[Mapping[str, Any]], location: str) -> float:
    """Return a product's net price, or infinity if it is not sold in that location."""
    local = [price for price in prices if price["location"] == location]
    return float(local[0]["price_monthly"]["net"]) if local else float("inf")
