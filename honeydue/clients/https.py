"""Helpers for requests to hosts that may be behind Cloudflare."""

from __future__ import annotations

import ssl
from functools import cache
from typing import Final

import httpx

from honeydue import health

HEADERS: Final = {"User-Agent": "honeydue-infrastructure"}
"""Cloudflare's Browser Integrity Check rejects the default User-Agent of some libraries."""


@cache
def trusted_cas() -> ssl.SSLContext:
    """Return a shared context for `verify=`. httpx otherwise takes 50 ms per client to load CAs."""
    return httpx.create_ssl_context()


def stopped_by_cloudflare(response: httpx.Response) -> str:
    """Return why Cloudflare blocked the request, or "" if it did not."""
    host, status = response.url.host, response.status_code
    return health.blocked_by_cloudflare(host, status, response.headers, response.text)
