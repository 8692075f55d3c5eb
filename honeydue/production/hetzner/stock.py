"""Determines which server types Hetzner currently has available, and at what price."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from hcloud.server_types import ServerType

from honeydue.clients.kubernetes.objects import filled
from honeydue.config.models.cluster import ZONES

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
