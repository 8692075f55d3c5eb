"""Certificates that expire soon. The cluster's own authorities last ten years."""

from __future__ import annotations

import ssl
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from typing import Final
from urllib.parse import urlsplit

from cryptography import x509

from honeydue.clients.cluster import Cluster
from honeydue.clients.diagnosis import Finding
from honeydue.cloudflare.origin_pull import ORIGIN_PULL_CA, ORIGIN_PULL_CA_URL

SOON: Final = timedelta(days=60)
URGENT: Final = timedelta(days=14)


def check(cluster: Cluster) -> Iterator[Finding]:
    """A finding for each that expires within SOON. It is critical within URGENT."""
    # K3s renews its certificates when it starts, in the last 120 days of their year.
    expiries = {f"{node}'s API server": expiry(server) for node, server in cluster.servers.items()}
    fixes = dict.fromkeys(expiries, "ops nodes restart")
    # Traefik answers only Cloudflare, which it knows by this one.
    cloudflare = "the CA of Cloudflare's client certificate"
    expiries[cloudflare] = x509.load_pem_x509_certificate(
        ORIGIN_PULL_CA.encode()
    ).not_valid_after_utc
    file = "honeydue/cloudflare/origin_pull_ca.pem"
    fixes[cloudflare] = f"curl -o {file} {ORIGIN_PULL_CA_URL} && pulumi up"
    for name, day in expiries.items():
        if day and (left := day - datetime.now(UTC)) < SOON:
            cause = f"it expires on {day:%Y-%m-%d}"
            yield Finding(name, "certificate", "", cause, fixes[name], critical=left < URGENT)


def expiry(server: str) -> datetime | None:
    """The expiry date of this server's certificate. None when the server does not answer."""
    address = urlsplit(server)
    try:
        shown = ssl.get_server_certificate((address.hostname or "", address.port or 443), timeout=3)
    except OSError:
        return None
    return x509.load_pem_x509_certificate(shown.encode()).not_valid_after_utc
