"""The options of the four Traefik middlewares that a service can use.

Traefik drops a route whose middleware it cannot load, and says so only in its log. So these models
accept only what it can load. The names are those of doc.traefik.io, for version 3.7.
"""

import re
from contextlib import suppress
from http import HTTPStatus
from ipaddress import ip_network
from typing import Annotated, Self

from pydantic import AfterValidator, BeforeValidator, Field, model_validator

from honeydue.config.models.base import Boolean, Integer, Section, Text, VariableName, as_text, text


def _check_address_or_range(value: str) -> str:
    """Return the value if Traefik accepts it as an IP address or range, or raise ValueError.

    Python also accepts a netmask and an IPv6 zone, which Traefik does not.
    """
    if re.fullmatch(r"[0-9a-fA-F.:]+(/(0|[1-9][0-9]*))?", value):
        with suppress(ValueError):
            ip_network(value, strict=False)
            return value
    raise ValueError("must be an IP address or a CIDR range, such as 192.0.2.0/24")


def _check_error_status(status: int) -> int:
    if status < 400 or status not in list(HTTPStatus):
        raise ValueError("must be a standard HTTP error status, such as 404")
    return status


Ranges = tuple[Annotated[str, AfterValidator(_check_address_or_range)], ...]
HeaderName = Annotated[str, text(r"[\w.-]+", "a header name, such as X-Robots-Tag")]
Duration = Annotated[
    str,
    BeforeValidator(as_text),
    text(r"[1-9]\d{0,5}|([1-9]\d{0,5}(ms|s|m|h))+", "a duration such as 30s, 1m or 24h"),
]


class IpStrategy(Section):
    """Which entry of `X-Forwarded-For` is the client's address."""

    depth: Integer | None = Field(default=None, ge=0)
    """Position of the client in `X-Forwarded-For`, from the right."""
    excluded_ips: Ranges = Field(default=(), alias="excludedIPs")
    """Proxies to skip in `X-Forwarded-For`, instead of `depth`."""
    ipv6_subnet: Integer | None = Field(default=None, ge=1, le=128)
    """Length of the IPv6 prefix that counts as one client."""


class SourceCriterion(Section):
    """What a rate limit counts by. Set exactly one of these."""

    ip_strategy: IpStrategy | None = None
    """Counts by address."""
    request_header_name: HeaderName | None = None
    """Counts by the value of this header."""
    request_host: Boolean = False
    """Counts by host."""

    @model_validator(mode="after")
    def _require_one_criterion(self) -> Self:
        if sum(bool(value) for _, value in self) != 1:
            raise ValueError("must have exactly one criterion")
        return self


class RateLimit(Section):
    """Responds with 429 to a client that sends too many requests."""

    average: Integer = Field(ge=1)
    """Requests per `period`. Each node counts separately."""
    period: Duration = "1s"
    """The time that `average` refers to, such as `1m`."""
    burst: Integer | None = Field(default=None, ge=1)
    """Requests that may arrive at once, as a page's scripts do. Default: `average`."""
    source_criterion: SourceCriterion | None = None
    """What counts as one client. Default: its IPv4 address, or its IPv6 /64."""


class IpAllowList(Section):
    """Rejects the clients that are not listed."""

    source_range: Annotated[Ranges, Field(min_length=1)]
    """The IP addresses and CIDR ranges to admit."""
    reject_status_code: Annotated[Integer, AfterValidator(_check_error_status)] = 403
    """The status that other clients get."""
    ip_strategy: IpStrategy | None = None
    """How to find the client's address. Default: the one that Cloudflare saw."""


class BasicAuth(Section):
    """Asks for a user name and a password."""

    secret: VariableName
    """Name in `honeydue:secrets` of the users, each on a line from `htpasswd -nB USER`."""
    realm: Text | None = None
    """The realm that browsers may show."""
    header_field: HeaderName | None = None
    """Header in which the service gets the user's name."""
    remove_header: Boolean = False
    """Hides the `Authorization` header from the service."""


class Headers(Section):
    """Sets security, CORS and custom headers."""

    custom_request_headers: dict[HeaderName, Text] = {}
    """Headers to set on requests. An empty value removes one."""
    custom_response_headers: dict[HeaderName, Text] = {}
    """Headers to set on responses. An empty value removes one."""
    sts_seconds: Integer | None = Field(default=None, ge=0)
    """`max-age` of `Strict-Transport-Security`."""
    sts_include_subdomains: Boolean = False
    """Adds `includeSubDomains` to that header."""
    sts_preload: Boolean = False
    """Adds `preload` to that header."""
    force_sts_header: Boolean = Field(default=False, alias="forceSTSHeader")
    """Sets that header even if the request reached Traefik without TLS."""
    frame_deny: Boolean = False
    """Sets `X-Frame-Options: DENY`."""
    custom_frame_options_value: Text | None = None
    """Another value of `X-Frame-Options`."""
    content_type_nosniff: Boolean = False
    """Sets `X-Content-Type-Options: nosniff`."""
    browser_xss_filter: Boolean = False
    """Sets `X-XSS-Protection: 1; mode=block`."""
    custom_browser_xss_value: Text | None = Field(default=None, alias="customBrowserXSSValue")
    """Another value of `X-XSS-Protection`."""
    content_security_policy: Text | None = None
    """Value of `Content-Security-Policy`."""
    content_security_policy_report_only: Text | None = None
    """Value of `Content-Security-Policy-Report-Only`."""
    referrer_policy: Text | None = None
    """Value of `Referrer-Policy`."""
    permissions_policy: Text | None = None
    """Value of `Permissions-Policy`."""
    access_control_allow_origin_list: tuple[Text, ...] = ()
    """The origins that CORS allows."""
    access_control_allow_methods: tuple[Text, ...] = ()
    """The methods that CORS allows."""
    access_control_allow_headers: tuple[Text, ...] = ()
    """The request headers that CORS allows."""
    access_control_expose_headers: tuple[Text, ...] = ()
    """The response headers that scripts may read."""
    access_control_allow_credentials: Boolean = False
    """Whether CORS allows credentials."""
    access_control_max_age: Integer | None = Field(default=None, ge=0)
    """Seconds for which browsers may cache a preflight request."""
    add_vary_header: Boolean = False
    """Sets `Vary: Origin`."""
    allowed_hosts: tuple[Text, ...] = ()
    """The only hosts that requests may have."""
    hosts_proxy_headers: tuple[Text, ...] = ()
    """Headers that may hold the original host."""
    ssl_proxy_headers: dict[HeaderName, Text] = {}
    """Headers and values that mark a request as HTTPS."""

    @model_validator(mode="after")
    def _require_an_option(self) -> Self:
        if not any(value for _, value in self):
            raise ValueError("must turn on at least one option, such as frameDeny: true")
        return self
