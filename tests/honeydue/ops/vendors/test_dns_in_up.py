"""Which nodes `pulumi up` keeps out of DNS."""

from __future__ import annotations

from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from honeydue.clients.pulumi import state
from honeydue.health.records import parked_name
from honeydue.production.cloudflare.zone_plan import nodes_out_of_dns
from honeydue.production.hetzner.server_plan import plan_servers
from tests.support.fake_cluster import NO_RESPONSE
from tests.support.fake_production import CLOUDFLARE, NODES, FakeProduction


def out_of_dns(
    prod: FakeProduction,
    not_ready: str = "",
    *,
    cordoned: str = "",
    drained: str = "",
    is_rollback: bool = False,
) -> set[str]:
    settings = prod.stack.settings.checked()
    previous = prod.stack.backend.state()
    servers = plan_servers(settings.cluster, previous, is_frozen=is_rollback)
    readiness = {name: name != not_ready for name in NODES}
    every_cordon = [*cordoned.split(), *drained.split()]
    return nodes_out_of_dns(
        settings, previous, servers, readiness, cordoned=every_cordon, drained=drained.split()
    )


def test_an_unready_node_leaves_dns_unless_cloudflare_is_down(prod: FakeProduction) -> None:
    assert out_of_dns(prod, "honeydue-2") == {"honeydue-2"}
    del prod.network.apps[CLOUDFLARE]
    assert out_of_dns(prod, "honeydue-2") == set()


def test_a_host_that_a_rollback_brings_back_does_not_point_to_a_dead_node(
    prod: FakeProduction,
) -> None:
    prod.park("honeydue-2")  # Pulumi's state does not know that.
    del prod.network.apps[CLOUDFLARE]  # A rollback must not need to ask.
    assert out_of_dns(prod, "honeydue-2", is_rollback=True) == {"honeydue-2"}


def test_a_server_that_a_refresh_has_dropped_leaves_dns_although_its_node_is_still_ready(
    prod: FakeProduction,
) -> None:
    prod.pulumi.resources.remove(prod.pulumi.named("honeydue-2"))
    assert out_of_dns(prod) == {"honeydue-2"}


def test_dns_is_not_emptied_after_renames_in_the_dashboard(prod: FakeProduction) -> None:
    prod.park("honeydue-1", "honeydue-3")
    assert out_of_dns(prod, "honeydue-2") == set()


def test_a_timeout_takes_no_node_out_but_keeps_one_out_until_it_ends(prod: FakeProduction) -> None:
    prod.cluster.health["honeydue-2"] = NO_RESPONSE
    assert out_of_dns(prod) == set()
    (record,) = (entry for entry in prod.pulumi.resources if entry["urn"].endswith("honeydue-2-a"))
    record["outputs"]["name"] = parked_name(record["inputs"])  # as after a refresh
    assert out_of_dns(prod) == {"honeydue-2"}
    prod.cluster.health.clear()
    assert out_of_dns(prod) == set()


@pytest.mark.parametrize(("minutes", "expected"), [(1, set()), (20, {"honeydue-2"})])
def test_a_server_that_never_joined_stays_out_unless_the_run_waits_for_it(
    prod: FakeProduction, minutes: int, expected: set[str]
) -> None:
    created = (datetime.now(UTC) - timedelta(minutes=minutes)).isoformat()
    resources = prod.stack.backend.state().resources
    previous = state.State([{**entry, "created": created} for entry in resources])
    settings = prod.stack.settings.checked()
    planned = plan_servers(settings.cluster, previous)
    joined = {name: planned.existing[name] for name in ("honeydue-1", "honeydue-3")}
    servers, readiness = replace(planned, joined=joined), dict.fromkeys(joined, True)
    assert nodes_out_of_dns(settings, previous, servers, readiness) == expected


@pytest.mark.parametrize("is_rollback", [False, True])
def test_a_drained_node_stays_out_although_it_is_ready(
    prod: FakeProduction, is_rollback: bool
) -> None:
    prod.park("honeydue-2")  # Pulumi's state does not know that.
    assert out_of_dns(prod, drained="honeydue-2", is_rollback=is_rollback) == {"honeydue-2"}
    del prod.network.apps[CLOUDFLARE]
    assert out_of_dns(prod, drained="honeydue-2", is_rollback=is_rollback) == {"honeydue-2"}


@pytest.mark.parametrize("is_rollback", [False, True])
def test_a_cordon_alone_takes_no_node_out(prod: FakeProduction, is_rollback: bool) -> None:
    assert out_of_dns(prod, cordoned="honeydue-2", is_rollback=is_rollback) == set()
    del prod.network.apps[CLOUDFLARE]
    assert out_of_dns(prod, cordoned="honeydue-2", is_rollback=is_rollback) == set()


def test_a_cordoned_node_that_is_out_stays_out(prod: FakeProduction) -> None:
    prod.park("honeydue-2")
    assert out_of_dns(prod, cordoned="honeydue-2") == {"honeydue-2"}
    (record,) = (entry for entry in prod.pulumi.resources if entry["urn"].endswith("honeydue-2-a"))
    record["outputs"]["name"] = parked_name(record["inputs"])  # as after that deploy
    del prod.network.apps[CLOUDFLARE]
    assert out_of_dns(prod, cordoned="honeydue-2") == {"honeydue-2"}


def test_a_drained_node_leaves_dns_again_unless_it_is_the_last_there(prod: FakeProduction) -> None:
    assert out_of_dns(prod, drained="honeydue-2") == {"honeydue-2"}
    prod.park("honeydue-1", "honeydue-3")  # Pulumi's state does not know that.
    assert out_of_dns(prod, drained="honeydue-2") == set()


def test_a_drained_node_serves_if_no_other_can(prod: FakeProduction) -> None:
    prod.park("honeydue-2")
    for name in ("honeydue-1", "honeydue-3"):
        prod.pulumi.resources.remove(prod.pulumi.named(name))
    assert out_of_dns(prod, drained="honeydue-2") == {"honeydue-1", "honeydue-3"}
