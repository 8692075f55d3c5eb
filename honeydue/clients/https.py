"""Helpers for requests to hosts that may be behind Cloudflare."""

from __future__ import annotations

import ssl
from functools import cache
from typing import Final

import httpx

from honeydue.health.urls import blocked_by_cloudflare

HEADERS: Final = {"User-Agent": "honeydue-infrastructure"}
"""A custom User-Agent, because Cloudflare rejects the default one of some HTTP libraries."""


@cache
def trusted_cas() -> ssl.SSLContext:
    """Return a cached TLS context for httpx's `verify=`. Loading the CAs takes 50 ms each time."""
    return httpx.create_ssl_context()


def stopped_by_cloudflare(response: httpx.Response) -> str:
    """Return why Cloudflare blocked the request, or "" if it did not."""
    return blocked_by_cloudflare(response.status_code, response.headers, response.text)
