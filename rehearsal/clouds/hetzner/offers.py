"""The fake Hetzner's catalogue: the server types that production uses, and their fallbacks.

Add a line to rehearse another server type or location.

Sizes and ids are the vendor's. Prices are approximate, in EUR a month without VAT:
nothing in a rehearsal may depend on them.
"""

from collections.abc import Collection, Iterable
from typing import Any, Final

from rehearsal.clouds.hetzner.dialect import invalid

Record = dict[str, Any]
"""An object in the API's JSON format."""

_EU: Final = ("fsn1", "nbg1", "hel1")
ZONES: Final = dict.fromkeys(_EU, "eu-central") | {"ash": "us-east"}
"""The network zone of each location."""
LOCATIONS: Final[list[Record]] = [
    {"id": id_, "name": name, "description": name, "network_zone": ZONES[name]}
    | {"city": name, "country": "DE" if name in _EU else "US", "latitude": 50.0, "longitude": 12.0}
    for id_, name in enumerate(ZONES, start=1)
]
IMAGES: Final[list[Record]] = [
    {
        "id": 161547269,
        "name": "ubuntu-24.04",
        "architecture": "x86",
        "type": "system",
        "status": "available",
        "created": "2025-01-15T06:00:00+00:00",
        **{"description": "Ubuntu", "os_flavor": "ubuntu", "os_version": "24.04", "disk_size": 5},
        **dict.fromkeys(("image_size", "created_from", "bound_to", "deprecated", "deleted")),
        **{"protection": {"delete": False}, "labels": {}},
    }
]


# Id, name, cores, GB of memory, GB of disk, price, and the locations that sell it.
_SERVER_TYPES: Final = (
    (115, "cx33", 4, 8.0, 80, 8.49, _EU),
    (116, "cx43", 8, 16.0, 160, 15.99, _EU),
    (110, "cpx32", 4, 8.0, 160, 35.49, _EU),
    (24, "cpx31", 4, 8.0, 160, 62.99, ("ash",)),
    (97, "ccx23", 4, 16.0, 160, 85.99, tuple(ZONES)),
    (105, "cx32", 4, 8.0, 80, 6.80, _EU),
)
_ENDS: Final = {"announced": "2025-10-16T00:00:00Z", "unavailable_after": "2099-01-01T00:00:00Z"}


def _prices(month: float, locations: Iterable[str], **more: Any) -> list[Record]:
    both = {"price_monthly": _price(month), "price_hourly": _price(month / 624)}
    return [{"location": location, **both, **more} for location in locations]


def _price(net: float) -> Record:
    return {"net": f"{net:.4f}", "gross": f"{net * 1.19:.4f}"}


def pricing() -> Record:
    return {
        "currency": "EUR",
        "vat_rate": "19.00",
        "server_types": [
            {k: offer[k] for k in ("id", "name", "prices")} for offer in server_types(())
        ],
        "primary_ips": [{"type": "ipv4", "prices": _prices(0.5, ZONES)}],
        **{"floating_ips": [], "load_balancer_types": [], "server_backup": {"percentage": "20"}},
        **{name: {"price_per_gb_month": _price(0.04)} for name in ("image", "volume")},
        "floating_ip": {"price_monthly": _price(3)},
    }


def server_types(sold_out: Collection[str]) -> list[Record]:
    """Return all server types. `sold_out` lists unavailable ones, such as `cx33@fsn1`."""
    return [
        {
            "id": id_,
            "name": name,
            "cores": cores,
            "memory": memory,
            "disk": disk,
            "architecture": "x86",
            **{"description": name.upper(), "storage_type": "local", "cpu_type": "shared"},
            "prices": _prices(
                price, sold_in, included_traffic=20 << 40, price_per_tb_traffic=_price(1)
            ),
            "deprecated": False,
            "locations": [
                {
                    "id": place["id"],
                    "name": place["name"],
                    "available": f"{name}@{place['name']}" not in sold_out,
                    "recommended": f"{name}@{place['name']}" not in sold_out,
                    "deprecation": _ENDS if name == "cx32" else None,
                }
                for place in LOCATIONS
                if place["name"] in sold_in
            ],
        }
        for id_, name, cores, memory, disk, price, sold_in in _SERVER_TYPES
    ]


def pick(offers: Iterable[Record], wanted: int | str, field: str) -> Record:
    """Return the item of `offers` whose ID or name is `wanted`.

    If none matches, raise Hetzner's `invalid_input` error for the request field `field`.
    """
    for offer in offers:
        if str(wanted) in {offer["name"], str(offer["id"])}:
            return offer
    raise invalid(field, f"{wanted!r} does not exist")
