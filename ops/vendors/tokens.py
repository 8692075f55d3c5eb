"""Checks the permissions of the Cloudflare API token."""

from __future__ import annotations

from typing import Final

from honeydue.clients.cloudflare import TOKENS, Cloudflare
from honeydue.errors import OpsError

PERMISSIONS: Final = (
    "DNS Edit",
    "Zone Settings Edit",
    "SSL and Certificates Edit",
    "Zone WAF Edit",
)
"""The permissions that the Cloudflare token needs."""


def require_cloudflare_permissions(cloudflare: Cloudflare) -> None:
    """Raise OpsError if the Cloudflare token cannot edit DNS records or certificates."""
    missing = {*cloudflare.missing_permissions()} & {"DNS Edit", "SSL and Certificates Edit"}
    if missing:
        what = f"the Cloudflare token is missing the permission {', '.join(sorted(missing))}"
        raise OpsError(what, f"add it at {TOKENS}")
