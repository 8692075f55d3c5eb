"""Every version and checksum that production is pinned to, in one place."""

from __future__ import annotations

from datetime import date
from typing import Final

# Each stack has its own K3s, in honeydue:k3s. This one is taken where K3s's servers do not answer.
K3S: Final = "v1.36.6+k3s1@sha256:66ceb8e67edfa547195135d74783bfadc2ecc04a91059e90ae5f70a3dbc98c15"
K3S_PATTERN: Final = r"v1\.\d+\.\d+\+k3s\d+"
K3S_NEWEST_ON: Final = date(2026, 12, 22)

# The minor versions that this program was tried with, and until when Kubernetes fixes each
# (kubernetes.io/releases).
SUPPORTED_UNTIL: Final = {
    "v1.34": "2026-10-27",
    "v1.35": "2027-02-28",
    "v1.36": "2027-06-28",
}

NODE_IMAGE: Final = "ubuntu-24.04"
NODE_IMAGE_SUPPORTED_UNTIL: Final = "2029-04-30"  # ubuntu.com/about/release-cycle

# The chart that this K3s carries: chart 40.1.0 of
# traefik/traefik-helm-chart. The rehearsal knows which values production uses of it.
TRAEFIK_CHART: Final = "40.1.7+up40.1.0"  # Traefik v3.7.15

# The first patch of K3s that is known to bring Traefik 3.7.3 or newer.
TRAEFIK_DROPS_QUERIES_SINCE: Final = {"v1.34": 10, "v1.35": 8, "v1.36": 4}

# uid 999, gid 1000 (the image's own `redis` user). The digest is the multi-platform index. Docker
# publishes its images at Amazon, too, with the same digests, and Docker Hub itself refuses some of
# Hetzner's addresses.
REDIS_IMAGE: Final = (
    "public.ecr.aws/docker/library/redis:8.2.6-alpine"
    "@sha256:ea5a07305d6c66f99df5a5ff8d9659e8f6cb598e6e586dc8dd92b7fcd915746e"
)

# The heartbeat's image. It must not depend on our own registry.
PYTHON_IMAGE: Final = (
    "public.ecr.aws/docker/library/python:3.14.8-alpine"
    "@sha256:f6a589d43c42b9e7f7dc67a12d37132491f362859a5d750607710cc56da3bc72"
)

# What saves the database. PostgreSQL's must not be older than the server that it saves. These
# registries let nodes pull without credentials.
DATABASE_IMAGES: Final = {
    "postgres": "public.ecr.aws/docker/library/postgres:18.7-alpine"
    "@sha256:b6972e1115a4ff8eba5d7f7d19184926d1e16d7d1136ae1e1a7ebf286da0f015",
    "restic": "ghcr.io/restic/restic:0.19.1"
    "@sha256:2f0373803493361f9304a57150d464677f69a9dad487afec202105aafb2592f2",
}

PULUMI_CLI: Final = "3.277.0"
"""The newest CLI that is known to suit an SDK older than itself."""
