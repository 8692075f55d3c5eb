"""Nodes go silent under traffic, with real containers on the real pod network."""

from __future__ import annotations

import pytest

from rehearsal.kubelet.router import missing_for_policies
from rehearsal.registry.service import why_not
from tests.e2e.setups import rehearse
from tests.support import silent_node
from tests.support.actions import KUBECTL, output_of
from tests.support.operator import OPS, Operator
from tests.support.silent_node import node_of, queued_tasks


def three_nodes_with_containers(operator: Operator) -> None:
    if reason := why_not() or missing_for_policies():
        pytest.skip(reason)
    rehearse(operator, "--images")
    silent_node.wait_for_the_standby(operator)


pytestmark = [
    pytest.mark.images,
    pytest.mark.long,
    pytest.mark.production(setup=three_nodes_with_containers),
]


def lose(operator: Operator, service: str) -> silent_node.Outage:
    """Lose this service's node and bring it back. Check that each task is queued exactly once."""
    node, earlier = node_of(operator, service), queued_tasks(operator)
    outage = silent_node.cut_off(operator, node)
    print(
        f"{node} with {service}: {outage.failed} failed, {outage.slow} slow,",
        f"the last failure after {outage.last_failure:.0f} s",
    )
    output_of(operator, *KUBECTL, "get", "pods", "--output=wide")
    output_of(operator, *KUBECTL, "logs", "--timestamps", "--limit-bytes=1500", "deployment/redis")
    silent_node.reconnect(operator, node)
    queued = queued_tasks(operator)
    assert earlier <= queued
    assert [post for post in outage.lost(queued) if abs(post.ended) > 1] == []
    # A request that has timed out may still have queued its task.
    unacknowledged = queued - earlier - {post.task for post in outage.posts}
    assert len(unacknowledged) <= outage.failed
    assert node_of(operator, "redis") != node_of(operator, "redis-standby")
    return outage


def test_redis_keeps_its_tasks_when_its_node_and_then_another_goes_silent(
    operator: Operator,
) -> None:
    assert lose(operator, "redis").failed, "the node was not cut off"
    assert lose(operator, "redis-standby").failed <= 5
    assert "Redis" not in operator.run(*OPS, "status").out
    assert operator.changes() == {}
