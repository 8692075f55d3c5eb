"""Helpers for requests to hosts that may be behind Cloudflare."""

import ssl
from functools import cache
from typing import Final

import httpx

HEADERS: Final = {"User-Agent": "honeydue-infrastructure"}
"""A custom User-Agent, because Cloudflare rejects the default one of some HTTP libraries."""


@cache
def trusted_cas() -> ssl.SSLContext:
    """Return a cached TLS context for httpx's `verify=`. Loading the CAs takes 50 ms each time."""
    return httpx.create_ssl_context()
