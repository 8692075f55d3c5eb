"""Reads the infrastructure settings from a config that this version may not accept.

Another version may have stored the config, and a stack file may be invalid. Neither may keep a
command from checking production, so nothing here validates or raises. Use `Settings` for anything
that changes production.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field

from honeydue.config import stacks
from honeydue.config.changes import Config, value
from honeydue.config.models.base import as_text, is_off
from honeydue.config.models.dns import DEFAULT_SSL


@dataclass(frozen=True, kw_only=True)
class Infrastructure:
    """The infrastructure settings that the checks need, with the defaults of `Settings`.

    A text without a default is "" if it is missing, malformed or still encrypted.
    """

    hcloud_token: str = field(default="", repr=False)
    cloudflare_token: str = field(default="", repr=False)
    login_header: str = field(default="", repr=False)
    """The header with which `smokeTest` paths log in."""
    zone: str = ""
    zone_id: str = field(default="", repr=False)
    ssl: str = DEFAULT_SSL
    """The SSL mode in effect: `move.ssl` if that is set, and otherwise `dns.ssl`."""
    manages_zone: bool = True
    """True if the stack applies the zone's settings, which it never does during a move."""
    is_moving: bool = False
    """True until the operator removes `honeydue:move`."""
    given_cluster_name: str = ""
    """`cluster.name` without its default, which depends on the stack."""
    lists_other_databases: bool = False
    """True if `database.others` has an entry."""
    given_serial_numbers: Mapping[str, int] = field(default_factory=dict)
    """`kubeconfigs` without its default, and without the entries that are not numbers."""

    def cluster_name(self, stack: str) -> str:
        return self.given_cluster_name or stacks.cluster(stack)

    def serial_number_of(self, person: str) -> int:
        """Return the serial number of a person's kubeconfig, or 1 if the person is not listed."""
        return self.given_serial_numbers.get(person, 1)


def read_infrastructure(config: Config) -> Infrastructure:
    """Return the infrastructure settings in a stored config or a stack file. This never raises."""

    def read_text(name: str) -> str:
        setting = as_text(value(config, f"honeydue:{name}"))
        return setting if isinstance(setting, str) else ""

    is_moving = bool(value(config, "honeydue:move"))
    return Infrastructure(
        hcloud_token=read_text("hcloudToken"),
        cloudflare_token=read_text("cloudflareToken"),
        login_header=read_text("smokeTestHeader"),
        zone=read_text("dns.zone"),
        zone_id=read_text("dns.zoneId"),
        ssl=read_text("move.ssl") or read_text("dns.ssl") or DEFAULT_SSL,
        manages_zone=not is_moving and not is_off(value(config, "honeydue:dns.manageZone")),
        is_moving=is_moving,
        given_cluster_name=read_text("cluster.name"),
        lists_other_databases=bool(value(config, "honeydue:database.others")),
        given_serial_numbers=_read_serial_numbers(value(config, "honeydue:kubeconfigs")),
    )


def _read_serial_numbers(people: object) -> dict[str, int]:
    numbers: dict[str, int] = {}
    if isinstance(people, dict):
        for person, number in people.items():
            with suppress(TypeError, ValueError, OverflowError):
                numbers[person] = int(number or 1)
    return numbers
