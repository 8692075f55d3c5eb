"""Says where the servers will stand, and whether that is near the database."""

from __future__ import annotations

import re
from typing import Final

from honeydue.config.cluster import ZONES
from ops.pulumi.settings import StackSettings
from ops.terminal import paint

PLACES: Final = {
    **{"nbg1": "Nuremberg", "fsn1": "Falkenstein", "hel1": "Helsinki"},
    **{"ash": "Ashburn, Virginia", "hil": "Hillsboro, Oregon", "sin": "Singapore"},
}
REGIONS: Final = {
    "ash": r"us-?east|eastus|us-?central|ca-central|nyc\d",
    "hil": r"us-?west|westus|sfo\d",
    "sin": r"ap-(south|north)|asia|sgp\d",
    "nbg1": r"eu-(west|central|north|south)|europe|fra\d|ams\d",
}
"""Hetzner's location → the words in the names of other vendors' hosts near it."""


def describe_location(known: StackSettings) -> str:
    """Each query of the application travels from the servers to the database and back."""
    location = known.location
    database = known.database_host
    lines = [
        f"The servers will stand in {PLACES[location]} ({location}). They belong near the database"
        + (f", {database}:" if database else ":"),
        "across an ocean, each query takes 100 ms longer. A server keeps its location.",
    ]
    nearest = next(
        (name for name, words in REGIONS.items() if re.search(words, database)), location
    )
    if ZONES[nearest] == ZONES[location]:
        return "\n".join([*lines, f"honeydue:cluster.location may be {', '.join(PLACES)}."])
    command = f"pulumi config set --path honeydue:cluster.location {nearest}"
    return "\n".join(
        [*lines, paint(f"By its name, it is near {PLACES[nearest]}: {command}", "yellow")]
    )
