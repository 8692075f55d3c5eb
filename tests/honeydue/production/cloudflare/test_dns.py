"""Test Cloudflare's DNS records and source IP ranges."""

from __future__ import annotations

import pytest

from honeydue.config.networks import PINNED
from honeydue.production.cloudflare.fetch_ranges import (
    MAX_RANGES,
    UnusableRangesError,
    validate_ranges,
)
from tests.support.program import run


def test_every_host_has_one_proxied_record_for_every_node() -> None:
    records = [resource.inputs for resource in run().all("DnsRecord")]
    assert all(record["proxied"] for record in records)
    actual = {(record["name"], record["type"], record["content"]) for record in records}
    assert actual == {
        (host, "A", f"203.0.113.{i}")
        for host in ("api.myhoneydue.com", "admin.myhoneydue.com", "myhoneydue.com")
        for i in (1, 2, 3)
    }


def test_a_record_is_deleted_before_its_server_and_survives_its_replacement() -> None:
    """Pulumi orders deletions by direct dependencies, and propagates replacements via inputs."""
    recording = run()
    servers = {server.urn: server.name for server in recording.all("Server")}
    for record in recording.all("DnsRecord"):
        direct = [servers[urn] for urn in record.depends_on if urn in servers]
        assert direct == [record.inputs["comment"].partition(",")[0]]
        assert not any(urns & servers.keys() for urns in record.property_dependencies.values())


def test_reordering_ip_ranges_causes_no_diff() -> None:
    assert validate_ranges(PINNED) == validate_ranges(list(reversed(PINNED)))


@pytest.mark.parametrize(
    ("live", "message"),
    [
        (PINNED[:10], "has 10 networks, including 10 of the 22 known ones"),
        ([*PINNED, "::/0"], "has ::/0, which is too large or not public"),
        ([*PINNED, "10.0.0.0/16"], "has 10.0.0.0/16, which is too large or not public"),
        ([*PINNED, "<html>"], "has '<html>', which is not a network"),
        ([*PINNED, *(f"199.{i}.0.0/16" for i in range(MAX_RANGES))], "has 122 networks"),
    ],
)
def test_ranges_that_would_close_production_or_open_it_are_refused(
    live: list[str], message: str
) -> None:
    with pytest.raises(UnusableRangesError) as refused:
        validate_ranges(live)
    assert message in str(refused.value)
