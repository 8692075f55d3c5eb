"""A node that is out of DNS during a move stays out, and later returns to the right name."""

from honeydue.ops.vendors import dns
from tests.honeydue.ops.moving.two_clusters import TwoClusters
from tests.support.fake_production import NODES, FakeProduction


def test_a_parked_node_does_not_join_the_old_cluster_after_a_move_back(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    clusters.move()
    prod.park("honeydue-2")
    clusters.move(back=True)

    dns.unpark(prod.stack, "honeydue-2")  # the last step of `ops nodes restart`

    assert clusters.serving == {"old"}


def test_a_parked_node_gets_users_only_once_it_is_put_back(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    dns.take_out(prod.stack, ["honeydue-2"], ["honeydue-1"])
    clusters.move()
    assert prod.in_dns() == ["honeydue-1", "honeydue-3"]

    dns.unpark(prod.stack, "honeydue-2")

    assert prod.in_dns() == NODES
