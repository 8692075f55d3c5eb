"""Whether a public URL's response is healthy."""

from __future__ import annotations

import re
from collections.abc import Collection, Container, Mapping
from typing import Final

OPEN: Final = "it responds without the password that its service requires"
BEHIND_ACCESS: Final = (
    "Cloudflare Access requires a login: this address is not in honeydue:operator.apiCidrs"
)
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
