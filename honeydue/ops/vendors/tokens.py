"""Checks the permissions of the Cloudflare API token."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from honeydue.clients.cloudflare import TOKENS, Cloudflare
from honeydue.errors import OpsError

PERMISSIONS: Final = ("DNS Edit", "Zone Settings Edit", "SSL and Certificates Edit")
"""The permissions that the Cloudflare token needs."""
FOR_A_REBUILD: Final = ("DNS Edit", "SSL and Certificates Edit")


def permission_warning(cloudflare: Cloudflare, needed: Collection[str]) -> OpsError | None:
    """Return a warning if the Cloudflare token appears to be missing a `needed` permission.

    It must not block anything: Cloudflare may reject our empty probe, but allow the real request.
    """
    if missing := [name for name in cloudflare.missing_permissions() if name in needed]:
        what = f"honeydue:cloudflareToken may be missing the permission {', '.join(missing)}"
        return OpsError(what, f"check the token's permissions at {TOKENS}")
    return None
