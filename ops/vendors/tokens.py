"""Checks the permissions of API tokens, with invalid requests that cannot change anything."""

from __future__ import annotations

from typing import Final

from honeydue.clients.cloudflare import TOKENS, Cloudflare
from honeydue.clients.hetzner import Hetzner
from honeydue.errors import OpsError, RefusedError

PERMISSIONS: Final = {
    "DNS Edit": ("POST", "zones/{zone}/dns_records"),
    "Zone Settings Edit": ("PATCH", "zones/{zone}/settings/ssl"),
    "SSL and Certificates Edit": ("GET", "certificates?zone_id={zone}"),
    "Zone WAF Edit": ("POST", "zones/{zone}/rulesets"),
}
"""Each permission that the Cloudflare token needs, and a request that requires it."""


def require_hetzner_write_access(hetzner: Hetzner) -> None:
    """Raise RefusedError if the token is invalid or read-only."""
    try:
        hetzner.call("POST", "/ssh_keys", {"name": "", "public_key": ""})
    except RefusedError as error:
        if error.code != "invalid_input":
            raise


def missing_permissions(cloudflare: Cloudflare) -> list[str]:
    missing = []
    for permission, (method, path) in PERMISSIONS.items():
        try:
            cloudflare.call(method, path, None if method == "GET" else {})
        except RefusedError as error:
            if error.code == "forbidden":
                missing.append(permission)
    return missing


def require_cloudflare_permissions(cloudflare: Cloudflare) -> None:
    """Raise OpsError if a permission is missing that every stack needs."""
    missing = {*missing_permissions(cloudflare)} & {"DNS Edit", "SSL and Certificates Edit"}
    if missing:
        what = f"the token is missing the permission {', '.join(sorted(missing))}"
        raise OpsError(what, f"add it at {TOKENS}")
