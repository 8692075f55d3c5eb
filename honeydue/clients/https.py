"""Requests to a host that may be behind Cloudflare."""

from __future__ import annotations

import ssl
from functools import cache
from typing import Final

import httpx

from honeydue import health

HEADERS: Final = {"User-Agent": "honeydue-infrastructure"}
"""Cloudflare's Browser Integrity Check refuses the names of some libraries."""


@cache
def trusted_cas() -> ssl.SSLContext:
    """For `verify=`. Without it, httpx reads them anew for each client, which takes 50 ms."""
    return httpx.create_ssl_context()


def stopped_by_cloudflare(response: httpx.Response) -> str:
    """Says why Cloudflare has answered instead of the server behind it. Empty when it has not."""
    host, status = response.url.host, response.status_code
    return health.blocked_by_cloudflare(host, status, response.headers, response.text)
