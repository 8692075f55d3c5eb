"""Test when a cluster counts as lost, which makes `ops rebuild` erase every surviving server."""

from __future__ import annotations

import pytest

from honeydue.errors import OpsError
from honeydue.ops.cluster.losses import Losses
from honeydue.production.hetzner import outage
from tests.support.fake_production import NODES, FakeProduction


@pytest.mark.parametrize(
    ("managers", "lost", "is_lost"),
    [
        (NODES, [], False),
        (NODES, NODES[:1], False),
        (NODES, NODES[1:], True),
        (NODES[:2], NODES[:1], True),
        (NODES[:1], NODES[1:], False),
        (NODES[:1], NODES[:1], True),
    ],
)
def test_a_cluster_is_lost_only_without_a_majority_of_its_managers(
    prod: FakeProduction, managers: list[str], lost: list[str], is_lost: bool
) -> None:
    prod.keep_managers(*managers)
    prod.lose(*lost)

    losses = Losses.of(prod.stack)

    assert (losses.cluster_lost, losses.lost, losses.off) == (is_lost, lost, [])
    assert losses.servers == [name for name in NODES if name not in lost]


def test_servers_that_are_off_or_unreachable_still_have_their_data(prod: FakeProduction) -> None:
    prod.power_off("honeydue-1")
    prod.power_off("honeydue-2")
    prod.crash("honeydue-3")

    losses = Losses.of(prod.stack)

    assert (losses.cluster_lost, losses.lost, losses.off) == (False, [], NODES[:2])


def test_a_node_that_responds_is_not_lost_although_hetzner_does_not_list_it(
    prod: FakeProduction,
) -> None:
    prod.clouds.request("PUT", f"/v1/servers/{prod.server('honeydue-2')['id']}", name="renamed")
    with pytest.raises(OpsError, match="honeydue-2"):
        Losses.of(prod.stack)


def test_an_unfinished_cluster_is_lost_only_without_its_keys_or_a_server(
    prod: FakeProduction,
) -> None:
    prod.pulumi.resources[0]["outputs"] = {}
    complete = prod.pulumi.resources
    assert not Losses.of(prod.stack).cluster_lost

    prod.pulumi.forget("tls:", "random:")
    assert Losses.of(prod.stack).cluster_lost

    prod.pulumi.resources = complete
    prod.lose("honeydue-2")
    assert Losses.of(prod.stack).cluster_lost


def test_a_discarded_cluster_stays_lost_until_its_rebuild_has_finished(
    prod: FakeProduction,
) -> None:
    (nodes,) = (entry for entry in prod.pulumi.resources if entry["type"] == outage.NODES)
    nodes["outputs"] = {outage.DISCARDED: True}
    assert Losses.of(prod.stack).cluster_lost
