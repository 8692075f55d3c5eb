"""Requests to a host that may be behind Cloudflare."""

from __future__ import annotations

import re
import ssl
from functools import cache
from typing import Final

import httpx

HEADERS: Final = {"User-Agent": "honeydue-infrastructure"}
"""Cloudflare's Browser Integrity Check refuses the names of some libraries."""


@cache
def trusted_authorities() -> ssl.SSLContext:
    """For `verify=`. Without it, httpx reads them anew for each client, which takes 50 ms."""
    return httpx.create_ssl_context()


def stopped_by_cloudflare(response: httpx.Response) -> str:
    """Says why Cloudflare has answered instead of the server behind it. Empty when it has not."""
    if response.url.host.endswith(".cloudflareaccess.com"):
        return (
            "Cloudflare Access asks for a login: this address is not in honeydue:operator.apiCidrs"
        )
    if "cf-mitigated" in response.headers:
        return "Cloudflare takes this program for a bot"
    its_page = re.search(r"^error code: 10\d\d|cf-error-details", response.text)
    if response.status_code in (403, 429) and its_page:
        return "a security rule of Cloudflare stops this program"
    return ""
