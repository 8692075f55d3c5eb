"""Rebuilds production after the loss of its state, of all servers, and of one server."""

from __future__ import annotations

import pytest

from tests.e2e.alerts import shorten_the_interval, wait_for_ping
from tests.e2e.outages import PARTIES, unreachable
from tests.e2e.setups import (
    three_nodes,
)
from tests.support.actions import SET, templates
from tests.support.operator import NODES, OPS, Operator
from tests.support.user import User

REBUILD = (*OPS, "rebuild", "--yes", "--stack", "rehearsal")
STEPS = (
    "Comparing Pulumi's state",
    "Added to the state",
    "honeydue-1 is powered off",
    "reinstalling servers",
    "creating the cluster's objects",
    "starting the services",
    "checking the public URLs",
)


def frequent_heartbeat(operator: Operator) -> None:
    shorten_the_interval(operator)
    three_nodes(operator)


pytestmark = [
    pytest.mark.long,
    pytest.mark.production(setup=frequent_heartbeat),
]


def test_a_lost_state_is_rebuilt_despite_a_kill_at_every_step(operator: Operator) -> None:
    before, old_keys = operator.servers(), operator.output("kubeconfig-operator")
    operator.run("pulumi", "config", "rm", "honeydue:images")
    operator.rehearsal("lose", "state")
    operator.must("pulumi", "stack", "init", "rehearsal")
    refused = operator.run("pulumi", "up", "--yes")
    assert "this plan would generate new keys for the cluster on honeydue-1" in refused.text

    state = operator.must("pulumi", "stack", "export")
    refused = operator.run(*OPS, "rebuild", "--yes")
    assert str(operator.home / "state") in refused.out
    assert "ops rebuild --build" in refused.out
    assert "type the stack's name" in refused.err
    assert operator.must("pulumi", "stack", "export") == state

    for step in STEPS:
        operator.kill_at(step, *REBUILD)
    operator.must(*REBUILD)

    assert operator.new_since(before) == set()
    assert operator.ready_nodes() == NODES
    assert operator.refusal(old_keys)
    assert operator.changes() == {}


def test_a_killed_rebuild_resumes_in_an_empty_cluster(operator: Operator, user: User) -> None:
    """The namespace that holds the lock does not exist yet."""
    for name in NODES:
        assert operator.rehearsal("lose", "server", name).code == 0
    keys = operator.output("adminKubeconfig")
    operator.kill_at("ordering servers", *REBUILD, after=6)
    user.soon(lambda: "NotFound" in operator.kubectl(keys, "get", "namespace", "honeydue").err)
    operator.must(*REBUILD)
    assert operator.ready_nodes() == NODES
    assert operator.changes() == {}


def test_a_lost_server_raises_an_alert_allows_a_rollback_and_is_rebuilt_with_only_the_two_vendors(
    operator: Operator,
) -> None:
    before = operator.servers()
    operator.must(*SET, "honeydue:services.admin.environment.TRIAL", "on")
    operator.up()
    query = ("get", "pods", "--output=jsonpath={.items[0].spec.nodeName}")
    node = operator.must("kubectl", "-n", "honeydue-heartbeat", *query)
    operator.rehearsal("lose", "server", node)
    wait_for_ping(operator, f"{node}: down", "fix: PULUMI_STACK=rehearsal ops rebuild")
    operator.rehearsal("refuse", "hcloud", "resource_unavailable", "POST /servers", "--times=5000")
    assert operator.run(*OPS, "rebuild", "--yes").code  # Sold out; now removed from the state.
    with unreachable(operator, *PARTIES) as shell:
        operator.must(*OPS, "rollback", "--yes", **shell)
        assert "TRIAL" not in str(templates(operator)["admin"])
        assert operator.run(*OPS, "rebuild", "--yes", **shell).code == 1
    with unreachable(operator, *PARTIES[2:]) as shell:
        operator.must(*OPS, "rebuild", "--yes", **shell)
    assert operator.new_since(before) == {node}
    # The provider uses the first healthy manager, so it returns to a rebuilt first node.
    assert operator.changes() == ({"update": ["kubernetes"]} if node == NODES[0] else {})
    wait_for_ping(operator, "No problems")
