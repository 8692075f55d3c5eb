"""Whether a public URL's response is healthy."""

from __future__ import annotations

import re
import secrets
from collections.abc import Collection, Container, Mapping
from typing import Final

from honeydue import suggest

OPEN: Final = "it responds without the password that its service requires"
BEHIND_ACCESS: Final = (
    "Cloudflare Access requires a login: this address is not in honeydue:operator.apiCidrs"
)
LOGIN_HEADER: Final = "honeydue:smokeTestHeader"
LOGIN_REJECTED: Final = f"the login was rejected, so {LOGIN_HEADER} is not set or has expired"
OWN_REQUEST: Final = "application/json; honeydue-check="
"""The Content-Type that marks our own requests, because Traefik already logs that header.

A stranger who copies it hides only their own requests.
"""
_STATUSES: Final[Mapping[int, str]] = {
    404: "no Ingress matches this host, or the path has changed",
    502: "Traefik received no response from the pod",
    503: "no pod is ready, or the application reports that it is unavailable",
    # Cloudflare-specific statuses (developers.cloudflare.com/support/troubleshooting)
    520: "Cloudflare received an empty response from the nodes",
    521: "the nodes refuse Cloudflare's connection",
    522: "Cloudflare cannot reach any node",
    523: "Cloudflare has no route to the addresses in DNS",
    525: "the TLS handshake between Cloudflare and Traefik failed",
    526: "Cloudflare does not accept the nodes' certificate",
    530: "Cloudflare has no DNS record for this host",
}


def request_headers(login: str = "", mark: str = "1") -> dict[str, str]:
    """Return the headers of a check. `login` is `Name: value`, and `mark` appears in the log."""
    headers = {"Content-Type": OWN_REQUEST + mark, "Cache-Control": "no-cache"}
    if login:
        name, _, value = login.partition(":")
        headers[name] = value.strip()
    return headers


def uncached(url: str) -> str:
    """Add a random parameter to the URL, because Cloudflare ignores a client's Cache-Control."""
    return f"{url}{'&' if '?' in url else '?'}honeydue-check={secrets.token_hex(6)}"


def inconclusive(status: int, cache_status: str = "", *, may_have_expired: bool) -> str:
    """Return why the response to a required request says nothing about the release, or ""."""
    if cache_status in ("HIT", "STALE", "UPDATING"):
        return "Cloudflare served it from its cache; exclude the path from your cache rules"
    if status == 429:
        return "a rate limit stopped the request"
    return LOGIN_REJECTED if may_have_expired and rejects_login(status) else ""


def rejects_login(status: int) -> bool:
    return status in (401, 403) or 300 <= status < 400  # A site redirects to its login page.


def login_fix() -> str:
    set_header = suggest.pulumi(f"config set --secret {LOGIN_HEADER}")
    return f"{set_header} && {suggest.ops('deploy --settings-only')}"


def url_failure(first: int, last: int, expected: Collection[int], needs_a_password: bool) -> str:
    """Return why a public URL's response counts as a failure, or "" if it is healthy.

    `first` and `last` are the HTTP statuses before and after following redirects. `expected` lists
    the statuses that the URL's Traefik middlewares return on purpose, such as 401 for basic auth.
    """
    if first in expected:
        return ""
    if 200 <= last < 300:
        return OPEN if needs_a_password else ""
    if 300 <= last < 400:
        return f"{last}: it redirects instead of returning 2xx"
    return f"{last}: {_STATUSES.get(last, 'the application responded with an error')}"


def blocked_by_cloudflare(host: str, status: int, headers: Container[str], body: str) -> str:
    """Return why Cloudflare has responded instead of the origin, or "" if it has not."""
    if host.endswith(".cloudflareaccess.com"):
        return BEHIND_ACCESS
    if "cf-mitigated" in headers:
        return "Cloudflare blocked the request as bot traffic"
    if status in (403, 429) and re.search(r"^error code: 10\d\d|cf-error-details", body):
        return "a Cloudflare security rule blocked the request"
    return ""
