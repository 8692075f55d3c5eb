"""Rebuilds production from only the repository and its passphrase."""

from __future__ import annotations

import pytest

from tests.support.operator import NODES, OPS, Operator
from tests.support.user import User

pytestmark = [pytest.mark.cluster, pytest.mark.long]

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
