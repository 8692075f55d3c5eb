"""Makes external services unreachable for a rehearsal."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from tests.support.operator import Operator

NOBODY: Final = "http://127.0.0.1:1"
FAKES: Final = {"Hetzner": "hcloud", "Cloudflare": "cloudflare"}
ADDRESSES: Final = {
    "the registry": {"HONEYDUE_REGISTRY": NOBODY},
    "the bucket": {"HONEYDUE_S3": NOBODY},
    "Docker": {"DOCKER_HOST": "tcp://127.0.0.1:1"},
    "K3s's servers": {"HONEYDUE_K3S": NOBODY},
}
PARTIES: Final = (*FAKES, *ADDRESSES)


@contextmanager
def unreachable(operator: Operator, *parties: str) -> Iterator[dict[str, str]]:
    """Make these external services unreachable. Yield the environment variables to use."""
    vendors = [FAKES[party] for party in parties if party in FAKES]
    shell = {name: url for party in parties for name, url in ADDRESSES.get(party, {}).items()}
    if "Docker" in parties:
        docker = operator.home / "no-docker/docker"
        docker.parent.mkdir(exist_ok=True)
        docker.write_text("#!/bin/sh\necho Cannot connect to the Docker daemon >&2; exit 1\n")
        docker.chmod(0o755)
        shell["PATH"] = f"{docker.parent}:{operator.rehearsal_environment()['PATH']}"
    for vendor in vendors:
        operator.rehearsal("refuse", vendor, "unavailable", "--times=5000")
    try:
        yield shell
    finally:
        for vendor in vendors:
            operator.rehearsal("refuse", vendor, "unavailable", "--times=0")
