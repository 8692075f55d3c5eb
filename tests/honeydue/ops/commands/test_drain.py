"""Test `ops nodes drain`, and what the other commands do while a node is drained."""

from __future__ import annotations

import pytest

from honeydue.clients.kubernetes.client import NAME
from honeydue.ops.cluster.maintenance import create_plan, read_unfinished_plan
from honeydue.ops.cluster.production_state import read_production
from tests.support.fake_cluster import pod
from tests.support.fake_production import CLOUDFLARE, NODES, FakeProduction

OTHERS = ["honeydue-1", "honeydue-3"]


def cordoned(prod: FakeProduction) -> list[str]:
    nodes = prod.cluster.listed
    return [name for name in nodes if nodes[name].get("spec", {}).get("unschedulable")]


def drain(prod: FakeProduction, name: str = "honeydue-2", *, off: bool = False) -> None:
    assert prod.ops(f"nodes drain {name} --yes") == 0
    if off:
        prod.power_off(name)


def test_a_drain_empties_the_node_and_stops_there(prod: FakeProduction) -> None:
    prod.cluster.pods = [pod("leaves", "honeydue-2"), pod("stays", "honeydue-3")]

    drain(prod)

    assert (prod.in_dns(), cordoned(prod), prod.events) == (OTHERS, ["honeydue-2"], [])
    assert [entry["metadata"]["name"] for entry in prod.cluster.pods] == ["stays"]
    assert read_unfinished_plan(prod.cluster) is None
    assert "ops nodes restart honeydue-2" in prod.output


def test_a_failed_drain_returns_the_node_unless_it_was_drained_before(prod: FakeProduction) -> None:
    prod.cluster.evictable = lambda _: False
    prod.cluster.pods = [pod("api", "honeydue-2")]
    assert prod.ops("nodes drain honeydue-2 --yes") == 4
    assert (prod.in_dns(), cordoned(prod)) == (NODES, [])

    prod.park("honeydue-2")
    prod.cluster.listed["honeydue-2"]["spec"] = {"unschedulable": True}
    assert prod.ops("nodes drain honeydue-2 --yes") == 4
    assert (prod.in_dns(), cordoned(prod)) == (OTHERS, ["honeydue-2"])


def test_a_node_that_is_already_off_can_be_drained(prod: FakeProduction) -> None:
    prod.power_off("honeydue-2")
    drain(prod)
    assert (prod.in_dns(), cordoned(prod)) == (OTHERS, ["honeydue-2"])


@pytest.mark.parametrize("off", [False, True])
def test_status_only_warns_and_its_fix_brings_the_node_back(
    prod: FakeProduction, off: bool
) -> None:
    before = prod.findings()
    drain(prod, off=off)

    (found,) = (finding for finding in prod.findings() if finding not in before)
    assert (found["about"], found["symptom"], found["critical"]) == ("honeydue-2", "drained", False)
    assert found["fix"] == "ops nodes restart honeydue-2"

    assert prod.ops("nodes restart honeydue-2 --yes") == 0
    assert prod.events == [("start" if off else "reboot", "honeydue-2")]
    assert (prod.in_dns(), cordoned(prod), prod.findings()) == (NODES, [], before)


@pytest.mark.parametrize("fault", ["in DNS", "lost", "DNS is unknown"])
def test_a_cordon_excuses_no_other_outage(prod: FakeProduction, fault: str) -> None:
    prod.cluster.listed["honeydue-2"]["spec"] = {"unschedulable": True}
    prod.power_off("honeydue-2")
    if fault != "in DNS":
        prod.park("honeydue-2")
    if fault == "lost":
        prod.lose("honeydue-2")
    if fault == "DNS is unknown":
        del prod.network.apps[CLOUDFLARE]

    first = prod.findings()[0]
    assert (first["about"], first["critical"]) == ("honeydue-2", True)


@pytest.mark.parametrize(
    "command", ["drain honeydue-1", "restart honeydue-3", "replace honeydue-1", "restart"]
)
@pytest.mark.parametrize("off", [False, True])
def test_work_on_a_second_manager_is_refused(prod: FakeProduction, command: str, off: bool) -> None:
    drain(prod, off=off)
    prod.refuses(f"nodes {command} --yes", "ops nodes restart honeydue-2")


def test_work_on_another_node_leaves_a_drained_agent_out(prod: FakeProduction) -> None:
    prod.keep_managers("honeydue-1")
    drain(prod)

    assert prod.ops("nodes restart honeydue-3 --yes") == 0
    prod.refuses("nodes restart --yes", "honeydue-2 is drained")

    assert (prod.in_dns(), cordoned(prod)) == (OTHERS, ["honeydue-2"])


def test_the_last_serving_node_is_not_drained(prod: FakeProduction) -> None:
    prod.keep_managers("honeydue-1")
    prod.crash("honeydue-3")
    drain(prod)
    for command in ("drain", "restart"):
        prod.refuses(f"nodes {command} honeydue-1 --yes", "no other node")


def test_a_drained_node_returns_without_a_reboot_if_the_quorum_needs_it(
    prod: FakeProduction,
) -> None:
    drain(prod)
    prod.crash("honeydue-3")

    assert prod.ops("nodes restart honeydue-2 --yes") == 0

    assert (prod.events, cordoned(prod)) == ([], [])
    assert "honeydue-2" in prod.in_dns()


def test_a_broken_manager_can_be_replaced_beside_a_drained_one(prod: FakeProduction) -> None:
    drain(prod)
    prod.crash("honeydue-3")

    assert prod.ops("nodes replace honeydue-3 --yes") == 0

    assert (prod.in_dns(), cordoned(prod)) == (OTHERS, ["honeydue-2"])


def test_a_restart_does_not_power_on_a_server_that_has_left_the_cluster(
    prod: FakeProduction,
) -> None:
    drain(prod, off=True)
    prod.cluster.mark_for_removal(prod.cluster.nodes()["honeydue-2"])
    prod.refuses("nodes restart honeydue-2 --yes", "must not be powered on")


def test_a_drain_waits_for_an_unfinished_maintenance(prod: FakeProduction) -> None:
    create_plan(prod.cluster, "restart", {"honeydue-1": "reboot 1"})
    prod.refuses("nodes drain honeydue-2 --yes", "finish it first")


@pytest.mark.parametrize("fault", ["crash", "power_off", "lose"])
def test_status_says_when_a_dead_node_has_left_dns(prod: FakeProduction, fault: str) -> None:
    getattr(prod, fault)("honeydue-2")
    assert "out of DNS" not in prod.findings()[0]["cause"]
    prod.park("honeydue-2")
    assert "out of DNS" in prod.findings()[0]["cause"]
    del prod.network.apps[CLOUDFLARE]
    assert "is out of DNS" not in prod.findings()[0]["cause"]


def test_a_node_stays_drained_if_hetzner_cannot_power_it_on_yet(prod: FakeProduction) -> None:
    drain(prod, off=True)
    before = prod.findings()
    prod.clouds.hetzner.refuse("forbidden", "POST *poweron")

    assert prod.ops("nodes restart honeydue-2 --yes") != 0

    assert prod.findings() == before


def test_a_drained_node_can_return_while_another_server_is_lost(prod: FakeProduction) -> None:
    drain(prod)
    prod.lose("honeydue-3")
    assert prod.ops("nodes restart honeydue-2 --yes") == 0
    assert ("honeydue-2" in prod.in_dns(), cordoned(prod)) == (True, [])


def test_a_rebuild_leaves_a_drained_server_off(prod: FakeProduction) -> None:
    """Hetzner may refuse to start it while it works on the host."""
    prod.keep_managers("honeydue-1")
    drain(prod, off=True)
    prod.lose("honeydue-3")
    prod.clouds.hetzner.refuse("forbidden", "POST *poweron")
    prod.ops("rebuild --yes")
    assert prod.pulumi.updates
    assert "power on" not in prod.output


def test_a_drained_node_that_is_off_excuses_no_timeout_of_a_release(prod: FakeProduction) -> None:
    def excuses() -> tuple[bool, bool]:
        return read_production(prod.stack).has_dead_nodes, prod.cluster.has_dead_nodes()

    drain(prod, off=True)
    assert excuses() == (False, False)
    prod.keep_managers("honeydue-1")
    prod.crash("honeydue-3")
    assert excuses() == (True, True)


def test_status_advises_finishing_an_interrupted_drain(prod: FakeProduction) -> None:
    drain(prod)
    prod.cluster.pods = [pod("worker-1", "honeydue-2", **{NAME: "worker"})]
    (found,) = (finding for finding in prod.findings() if finding["about"] == "honeydue-2")
    assert found["fix"] == "ops nodes drain honeydue-2"
    assert prod.ops("nodes drain honeydue-2 --yes") == 0
    assert not prod.cluster.pods


def test_a_drain_that_leaves_a_service_without_room_is_no_success(prod: FakeProduction) -> None:
    waiting = pod("api-1", "", **{NAME: "api"})
    unschedulable = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}
    unschedulable["message"] = "0/3 nodes are available: 2 Insufficient memory."
    waiting["status"] = {"phase": "Pending", "conditions": [unschedulable]}
    prod.cluster.pods = [waiting]
    assert prod.ops("nodes drain honeydue-2 --yes") == 4
    assert "no room for a pod of api" in prod.output
    assert "ops nodes restart honeydue-2" in prod.output
