"""What requests without a package have in common."""

from __future__ import annotations

import os
import re
import ssl
from typing import Final

import httpx

TIMEOUT: Final = 5.0  # seconds; above the API server's own etcd check of 2 s
MAC_AUTHORITIES: Final = "/etc/ssl/cert.pem"


HEADERS: Final = {"User-Agent": "honeydue-infrastructure"}
"""Cloudflare's Browser Integrity Check refuses the names of some libraries."""


def stopped_by_cloudflare(response: httpx.Response) -> str:
    """Why Cloudflare has answered instead of the server behind it; "" when it has not."""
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


def public_authorities() -> ssl.SSLContext:
    """python.org's Python for the Mac trusts nobody until its "Install Certificates" was run. Apple
    keeps the same authorities in a file.
    """
    context = ssl.create_default_context()
    known = ssl.get_default_verify_paths()
    if not (known.cafile or known.capath) and os.path.exists(MAC_AUTHORITIES):
        context.load_verify_locations(MAC_AUTHORITIES)
    return context
