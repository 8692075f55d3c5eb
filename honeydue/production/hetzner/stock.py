"""Determines which server types Hetzner currently has available, and at what price."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from hcloud.server_types import ServerType

from honeydue import suggest
from honeydue.advice import Fix, advise, rerun
from honeydue.clients.kubernetes.objects import filled
from honeydue.config.models.cluster import ZONES, ClusterSettings
from honeydue.errors import NodeError, OpsError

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


def map_placements(cluster: ClusterSettings, names: Collection[str]) -> dict[str, Placement]:
    """Return the server type and the location of each of these nodes, by name."""
    return {
        node.name: Placement(cluster.server_type_of(node), cluster.location_of(node))
        for node in cluster.nodes
        if node.name in names
    }


def group_orders(cluster: ClusterSettings, names: Collection[str]) -> dict[Placement, list[str]]:
    """Group these nodes by their server type and location."""
    groups: dict[Placement, list[str]] = {}
    for name, placement in map_placements(cluster, names).items():
        groups.setdefault(placement, []).append(name)
    return groups


def find_sold_out(
    cluster: ClusterSettings, names: Collection[str], types: Sequence[ServerType], *, listed: bool
) -> Iterator[OpsError]:
    """Yield one error, without raising it, for each type and location that is sold out.

    Only the nodes in `names` count. Raises NodeError if Hetzner does not offer a type in its
    location at all.
    """
    stock = read_availability(types)
    for placement, nodes in group_orders(cluster, names).items():
        fix = advise_ordering_another(cluster, nodes, types, listed=listed)
        if placement not in stock:
            raise NodeError(f"Hetzner does not offer {placement}", fix)
        if not stock[placement]:
            yield OpsError(f"{placement} is listed as unavailable for {', '.join(nodes)}", fix)


def advise_ordering_another(
    cluster: ClusterSettings, names: Collection[str], types: Sequence[ServerType], *, listed: bool
) -> Fix:
    """Return a fix that lists the alternatives to one order, with the commands that select them.

    `listed` is False if the stack file relies on the default nodes. Pulumi can set a field only in
    an existing list, so the commands then write that list first.

    All nodes in `names` must have the same type and location.
    """
    (wanted,) = group_orders(cluster, names)
    lines = []
    all_use_the_default = all(node.name in names and not node.server_type for node in cluster.nodes)
    for offer in find_alternatives(wanted, types):
        server_type, location = offer.placement
        settings = {}
        for index, node in enumerate(cluster.nodes):
            path = f"honeydue:cluster.nodes[{index}]"
            if not listed:
                settings[f"{path}.name"] = node.name
            if node.name in names and server_type != wanted.server_type:
                settings[f"{path}.serverType"] = server_type
            if node.name in names and location != wanted.location:
                settings[f"{path}.location"] = location
        if all_use_the_default and location == wanted.location:  # Later nodes then get it too.
            settings = {"honeydue:cluster.serverType": server_type}
        commands = [
            suggest.pulumi("config set --path", path, new) for path, new in settings.items()
        ]
        about = f"{offer.size}, {offer.price:.2f} a month"
        if location != wanted.location:
            about += ", new addresses"
        lines.append(f"{offer.placement} ({about}): {' && '.join(commands)}")
    sold_in = sorted({placement.location for placement in read_availability(types)})
    if not lines and wanted.location not in sold_in:
        return advise(
            f"Hetzner sells no server type in {wanted.location}, so choose another location for "
            f"honeydue:cluster.location, and for any node that has its own: {', '.join(sold_in)}"
        )
    if not lines:
        return advise(rerun("Hetzner lists no alternative now. If the order fails,", "later"))
    purpose = f"to order another for {', '.join(sorted(names))}, set one of these, and"
    return advise(rerun(purpose, ":"), *lines)


def read_availability(types: Sequence[ServerType]) -> dict[Placement, bool]:
    """Return whether each server type is in stock, for each location that offers it.

    This is only a hint: an order can succeed or fail regardless.
    """
    available = {}
    for kind in types:
        for place in filled(kind.locations):
            placement = Placement(filled(kind.name), filled(place.location.name))
            available[placement] = bool(place.available)
    return available


def find_alternatives(wanted: Placement, types: Sequence[ServerType]) -> list[Offer]:
    """Return the cheapest available types in the same location, and then in its network zone.

    There are up to three of each. All are x86, and have at least CORES and MEMORY_GB.
    """
    offers: list[Offer] = []
    for kind in types:
        offers += [offer for offer in _list_usable_offers(kind) if offer.placement != wanted]
    offers.sort()
    local = [offer for offer in offers if offer.placement.location == wanted.location]
    nearby = [
        offer
        for offer in offers
        if offer not in local and ZONES.get(offer.placement.location) == ZONES[wanted.location]
    ]
    return local[:_SUGGESTIONS] + nearby[:_SUGGESTIONS]


def _list_usable_offers(kind: ServerType) -> list[Offer]:
    """Return an offer for each location that has this type in stock, and has not deprecated it.

    A type that cannot be a node, because it is not x86 or is too small, has no offers.
    """
    if kind.architecture != "x86" or filled(kind.cores) < CORES or filled(kind.memory) < MEMORY_GB:
        return []
    size = f"{kind.cores} vCPU, {kind.memory:g} GB"
    prices = monthly_prices(filled(kind.prices))
    locations = [
        filled(place.location.name)
        for place in filled(kind.locations)
        if place.available and not place.deprecation and place.location.name in prices
    ]
    return [Offer(prices[name], Placement(filled(kind.name), name), size) for name in locations]


def monthly_prices(prices: Sequence[Mapping[str, Any]]) -> dict[str, float]:
    """Return a product's net price in each location that sells it."""
    return {price["location"]: float(price["price_monthly"]["net"]) for price in prices}
