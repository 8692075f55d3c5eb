"""honeydue:dns: the zone at Cloudflare, and its protection."""

from __future__ import annotations

from typing import Annotated, Literal

from pydantic import AfterValidator, Field, SecretStr, ValidationInfo, field_validator

from honeydue.config import stacks, validators
from honeydue.config.base import Section, WholeNumber, YesOrNo, refuse, secret, text
from honeydue.config.services import HostAndPath
from honeydue.config.validators import matching

Host = Annotated[str, AfterValidator(validators.host)]
Email = Annotated[str, text(r"[^@\s,]+@[^@\s,]+\.[a-z]+", "an e-mail address in lower case")]
ZoneId = Annotated[str, text(r"[0-9a-f]{32}", "32 hexadecimal digits")]
CloudflareToken = Annotated[
    SecretStr, secret(matching(r"[A-Za-z0-9_-]{40,80}", "40 to 80 letters, digits, - and _"))
]


class DnsSettings(Section):
    zone_id: ZoneId  # Cloudflare's dashboard, the zone's overview
    zone: Host  # myhoneydue.com
    # Added to the name of each host: api-staging. By default none in prod, else the stack's name.
    suffix: Annotated[str, Field(pattern=r"^([a-z0-9]([a-z0-9-]*[a-z0-9])?)?$")] = ""
    # For the whole zone. flexible: clear text to the nodes. full: any certificate is believed.
    ssl: Literal["flexible", "full", "strict"] = "strict"
    # False: no zone-wide setting is changed, and `ssl` must be the zone's current mode.
    manage_zone: YesOrNo = True
    # Requests to the API in ten seconds from one address. More get 429. 0: no limit.
    client_limit: WholeNumber | None = Field(default=None, ge=0, le=10_000, examples=["100"])
    # Who may open `adminHosts`, by Cloudflare Access. Empty: everybody gets to their login.
    admin_emails: tuple[Email, ...] = Field(default=(), examples=['"$(git config user.email)"'])
    admin_hosts: tuple[HostAndPath, ...] = ()

    @field_validator("client_limit")
    @classmethod
    def _only_in_a_managed_zone(cls, limit: int | None, earlier: ValidationInfo) -> int | None:
        if limit and earlier.data.get("manage_zone") is False:
            refuse(((), "applies to the whole zone, but manageZone is false", "0"))
        return limit

    @field_validator("admin_hosts")
    @classmethod
    def _whole_names(cls, entries: tuple[str, ...], earlier: ValidationInfo) -> tuple[str, ...]:
        zone = earlier.data.get("zone", "")
        suffix = earlier.data.get("suffix", "")
        hosts = tuple(stacks.host(entry, zone, suffix) for entry in entries)
        problems = (stacks.host_problem(host.partition("/")[0], zone) for host in hosts)
        refuse(*(((index,), cause, "") for index, cause in enumerate(problems) if cause and zone))
        return hosts
