"""Which servers Hetzner can supply now, and at what price. The input is `GET /server_types`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from honeydue.clients.hetzner import Resource
from honeydue.config.cluster import ZONES

CORES: Final = 4
MEMORY_GB: Final = 8
"""Together, the smallest size that is suggested as an alternative."""
_SUGGESTIONS: Final = 3  # in the same location, and as many elsewhere


class Placement(NamedTuple):
    server_type: str
    location: str

    def __str__(self) -> str:
        return f"{self.server_type} in {self.location}"


class Offer(NamedTuple):
    """`price`: per month, without VAT, in the account's currency."""

    price: float
    placement: Placement
    size: str


def is_available(wanted: Placement, types: Sequence[Resource]) -> bool:
    return any(
        Placement(kind["name"], place["name"]) == wanted and place.get("available")
        for kind in types
        for place in kind["locations"]
    )


def alternatives(wanted: Placement, types: Sequence[Resource]) -> list[Offer]:
    """Return the cheapest offers in the same location, then those in the same network zone."""
    offers = sorted(offer for kind in types for offer in _offers(kind) if offer.placement != wanted)
    local = [one for one in offers if one.placement.location == wanted.location]
    nearby = [
        one
        for one in offers
        if one not in local and ZONES.get(one.placement.location) == ZONES[wanted.location]
    ]
    return local[:_SUGGESTIONS] + nearby[:_SUGGESTIONS]


def _offers(kind: Resource) -> list[Offer]:
    if kind["architecture"] != "x86" or kind["cores"] < CORES or kind["memory"] < MEMORY_GB:
        return []
    size = f"{kind['cores']} vCPU, {kind['memory']:g} GB"
    return [
        Offer(monthly_price(kind, place["name"]), Placement(kind["name"], place["name"]), size)
        for place in kind["locations"]
        if place.get("available") and not place["deprecation"]
    ]


def monthly_price(product: Resource, location: str) -> float:
    """Return the net price, or infinity if the product is not sold in that location."""
    prices = [price for price in product["prices"] if price["location"] == location]
    return float(prices[0]["price_monthly"]["net"]) if prices else float("inf")
