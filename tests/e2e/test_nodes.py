"""Adds, removes and maintains nodes under continuous traffic."""

from __future__ import annotations

from typing import Any

import pytest

from rehearsal import serve
from rehearsal.clouds.k3s import RELEASES
from rehearsal.home import Home
from tests.e2e.alerts import alerts_since
from tests.e2e.setups import (
    three_nodes,
)
from tests.support.operator import NODES, OPS, Operator
from tests.support.user import User

OLD = "v1.34.10+k3s1"


def old_k3s(operator: Operator) -> None:
    operator.edit("honeydue:k3s", lambda _: f"{OLD}@sha256:{RELEASES[OLD]}")
    three_nodes(operator)


pytestmark = [pytest.mark.long, pytest.mark.production(setup=old_k3s)]


def lines(operator: Operator, *names: str, agent: str = "") -> None:
    """Set the node list in the stack config."""
    nodes: list[dict[str, Any]] = [{"name": name} for name in names]
    if agent:
        nodes.append({"name": agent, "role": "agent"})
    operator.edit("honeydue:cluster", lambda cluster: {**(cluster or {}), "nodes": nodes})


def test_a_k3s_upgrade_of_managers_and_an_agent_resumes_after_a_failure_and_a_kill(
    operator: Operator, user: User
) -> None:
    assert "nodes upgrade v1.35" in operator.must(*OPS, "status")
    before, upgrade = operator.servers(), (*OPS, "nodes", "upgrade", "--yes")
    with user.requesting_continuously() as responses:
        lines(operator, *NODES, agent="honeydue-4")
        operator.up()
        hetzner = serve.place(Home(operator.home)).hcloud
        serve.control(hetzner, "PUT", f"/servers/{before['honeydue-2']['id']}/rebuild-fails")
        failed = operator.run(*upgrade, "v1.35")
        assert failed.code == 4, failed.text
        assert "rerun the command" in failed.text
        unfinished = operator.run(*OPS, "rebuild", "--yes")
        assert "the rebuild cannot start" in unfinished.err
        assert "ops nodes upgrade" in unfinished.out
        operator.kill_at("to become healthy", *upgrade)
        assert "Resuming the maintenance" in operator.must(*upgrade)
        assert versions(operator) == ["v1.35.8+k3s1"] * 4
        lines(operator, *NODES)
        operator.up()
    assert [response for response in responses if response[1] != 200] == []
    assert operator.new_since(before) == set()
    assert operator.ready_nodes() == NODES
    assert operator.changes() == {}
    assert alerts_since(operator, 0) == []


def test_nodes_are_added_and_removed_even_if_up_is_killed(operator: Operator, user: User) -> None:
    before = operator.servers()
    up = ("pulumi", "up", "--yes", "--skip-preview")
    with user.requesting_continuously() as responses:
        lines(operator, *NODES, "honeydue-4", "honeydue-5", agent="honeydue-6")
        operator.kill_at("honeydue-5 created", *up)
        operator.must(*OPS, "repair", "--yes")
        assert operator.ready_nodes("honeydue-5") == operator.nodes_in_dns()
        assert len(operator.nodes_in_dns()) == 6
        assert operator.changes() == {}
        lines(operator, *NODES)
        operator.kill_at("removing honeydue-5", *up)
        assert "will be deleted or replaced" in operator.run(*OPS, "repair", "--yes").out
        operator.must(*OPS, "repair", "--yes", "--allow-danger")
    assert [response for response in responses if response[1] != 200] == []
    assert operator.servers() == before
    assert operator.ready_nodes() == operator.nodes_in_dns() == NODES
    assert operator.changes() == {}


def test_all_managers_can_be_replaced_in_one_up(operator: Operator, user: User) -> None:
    def identity() -> str:
        words = ("get", "namespace", "kube-system", "--output=jsonpath={.metadata.uid}")
        return operator.kubectl(operator.output("adminKubeconfig"), *words).out

    before = identity()
    for names in (["honeydue-4", "honeydue-5", "honeydue-6"], NODES):
        lines(operator, *names)
        operator.must("pulumi", "up", "--yes")
        assert operator.ready_nodes(names[0]) == operator.nodes_in_dns() == names
        assert identity() == before != ""
        user.soon(lambda: user.statuses() == {200})
    assert operator.changes() == {}


def test_a_restart_reboots_every_node(operator: Operator, user: User) -> None:
    before, servers = boots(operator), operator.servers()
    with user.requesting_continuously() as responses:
        operator.must(*OPS, "nodes", "restart", "--yes")
    assert [response for response in responses if response[1] != 200] == []
    assert not boots(operator) & before
    assert operator.servers() == servers
    assert operator.ready_nodes() == operator.nodes_in_dns() == NODES
    assert operator.changes() == {}


def test_valid_and_rejected_traefik_changes_cause_no_downtime(
    user: User, operator: Operator
) -> None:
    file = operator.checkout / "honeydue/kubernetes/traefik_values.py"
    settings = file.read_text()
    with user.requesting_continuously() as responses:
        file.write_text(settings.replace("256Mi", "512Mi", 1))  # Raise only the memory request.
        refused = operator.run("pulumi", "up", "--yes", "--skip-preview")
        assert "must be less than or equal to memory limit" in refused.text
        assert refused.code
        file.write_text(settings.replace("256Mi", "300Mi"))
        assert "ops nodes upgrade" in operator.up()
        operator.must(*OPS, "nodes", "upgrade", "--yes")
    assert [response for response in responses if response[1] != 200] == []
    assert "up to date" in operator.must(*OPS, "nodes", "upgrade", "--yes")


def versions(operator: Operator) -> list[str]:
    query = "--output=jsonpath={.items[*].status.nodeInfo.kubeletVersion}"
    return operator.must("kubectl", "get", "nodes", query).split()


def boots(operator: Operator) -> set[str]:
    query = "--output=jsonpath={.items[*].status.nodeInfo.bootID}"
    return {*operator.must("kubectl", "get", "nodes", query).split()}
