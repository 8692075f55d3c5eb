"""Test `ops nodes drain`, and what the other commands do while a node is drained."""

from __future__ import annotations

from typing import Any

import pytest

from honeydue.clients.kubernetes import draining
from honeydue.clients.kubernetes.client import NAME
from honeydue.health.nodes import DRAINED
from honeydue.local import waiting
from honeydue.ops.cluster.maintenance import NodeStep, create_plan, read_unfinished_plan
from honeydue.ops.cluster.production_state import read_production
from honeydue.ops.vendors import dns
from honeydue.release.report import ending
from tests.support.fake_cluster import pod
from tests.support.fake_production import CLOUDFLARE, NODES, FakeProduction

OTHERS = ["honeydue-1", "honeydue-3"]


def cordoned(prod: FakeProduction) -> list[str]:
    nodes = prod.cluster.listed
    return [name for name in nodes if nodes[name].get("spec", {}).get("unschedulable")]


def annotated(prod: FakeProduction) -> list[str]:
    nodes = prod.cluster.listed
    return [name for name in nodes if DRAINED in nodes[name]["metadata"].get("annotations", {})]


def symptoms(prod: FakeProduction) -> list[str]:
    return [finding["symptom"] for finding in prod.findings() if finding["about"] == "honeydue-2"]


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

    assert annotated(prod) == []

    prod.cluster.pods = []
    drain(prod)
    prod.cluster.pods = [pod("api", "honeydue-2")]
    assert prod.ops("nodes drain honeydue-2 --yes") == 4
    assert (prod.in_dns(), cordoned(prod)) == (OTHERS, ["honeydue-2"])
    assert annotated(prod) == ["honeydue-2"]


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
    create_plan(prod.cluster, "restart", {"honeydue-1": NodeStep("reboot", "1")})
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


# The annotation


def test_a_node_stays_drained_while_cloudflare_is_down(prod: FakeProduction) -> None:
    drain(prod, off=True)
    del prod.network.apps[CLOUDFLARE]
    assert symptoms(prod) == ["drained"]


def test_a_drained_node_that_is_down_but_still_gets_traffic_is_critical(
    prod: FakeProduction,
) -> None:
    drain(prod, off=True)
    dns.unpark(prod.stack, "honeydue-2")

    first = prod.findings()[0]

    assert (first["about"], first["symptom"], first["critical"]) == ("honeydue-2", "down", True)


def test_the_annotation_comes_with_the_first_cordon_and_goes_with_the_last(
    prod: FakeProduction,
) -> None:
    """So an interrupted drain counts as one too."""
    drain(prod)
    first = next(body for _, path, body in prod.cluster.requests if "/nodes/" in path)
    assert first["spec"]["unschedulable"]
    assert first["metadata"]["annotations"][DRAINED]

    prod.crash("honeydue-3")  # It then returns without the fake's reboot, which resets its Node.
    assert prod.ops("nodes restart honeydue-2 --yes") == 0
    assert annotated(prod) == []


def test_the_cordon_of_a_restart_is_no_drain_even_after_kubectl_uncordon(
    prod: FakeProduction,
) -> None:
    drain(prod)
    prod.cluster.listed["honeydue-2"]["spec"] = {}
    assert "drained" not in symptoms(prod)
    prod.clouds.hetzner.refuse("forbidden", "POST *reboot")

    assert prod.ops("nodes restart honeydue-2 --yes") == 4

    assert (cordoned(prod), annotated(prod)) == (["honeydue-2"], [])


def test_a_node_that_version_5_2_has_drained_is_only_cordoned_and_the_fix_returns_it(
    prod: FakeProduction,
) -> None:
    before = prod.findings()
    prod.park("honeydue-2")
    prod.cluster.listed["honeydue-2"]["spec"] = {"unschedulable": True}
    assert prod.ops("nodes restart honeydue-3 --yes") == 0
    assert prod.in_dns() == OTHERS

    (found,) = (finding for finding in prod.findings() if finding not in before)

    assert (found["symptom"], found["fix"]) == ("cordoned", "ops nodes restart honeydue-2")
    assert prod.ops("nodes restart honeydue-2 --yes") == 0
    assert (prod.in_dns(), prod.findings()) == (NODES, before)


@pytest.mark.parametrize("off", [False, True])
def test_a_rebuild_names_the_node_that_it_leaves_drained(prod: FakeProduction, off: bool) -> None:
    prod.keep_managers("honeydue-1")
    drain(prod, off=off)
    prod.power_off("honeydue-3")
    prod.pulumi.during_update = prod.start_services  # The default would uncordon every node.

    assert prod.ops("rebuild --yes") == 0

    assert "honeydue-2 is still drained" in prod.output
    assert "ops nodes restart honeydue-2" in prod.output


@pytest.mark.parametrize("was_drained", [False, True])
def test_a_node_that_is_being_deleted_gets_no_advice_to_bring_it_back(
    prod: FakeProduction, was_drained: bool
) -> None:
    if was_drained:
        drain(prod)
    prod.park("honeydue-2")
    draining.drain(prod.cluster, "honeydue-2")
    prod.cluster.mark_for_removal(prod.cluster.nodes()["honeydue-2"])

    assert "bring it back" not in str(ending.read(prod.cluster, "prod", prod.stack.history(), None))


def test_nor_does_a_drained_node_that_pulumi_will_delete_after_the_program(
    prod: FakeProduction,
) -> None:
    drain(prod)
    history = prod.stack.history()
    assert "bring it back" in str(ending.read(prod.cluster, "prod", history, None))

    history.infrastructure["honeydue:cluster"] = {"nodes": [{"name": name} for name in OTHERS]}

    assert "honeydue-2" not in str(ending.read(prod.cluster, "prod", history, None))


# Jobs and one-off commands

DRAINING_COMMANDS = ["drain honeydue-2", "restart honeydue-2", "restart", "replace honeydue-2"]


@pytest.fixture
def slow_polls(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(waiting, "POLL_SECONDS", 300)


def restore_pod() -> dict[str, Any]:
    """Return the pod of a restore that is still downloading, in its init container."""
    restore = pod("database-restore-now-7xk2p", "honeydue-2", "Job", **{NAME: "database"})
    restore["metadata"]["ownerReferences"][0]["name"] = "database-restore-now"
    restore["status"] = {"phase": "Pending", "initContainerStatuses": [{"state": {"running": {}}}]}
    return restore


def psql_pod() -> dict[str, Any]:
    session = pod("database-run-4f9a1c", "honeydue-2", **{NAME: "database.run"})
    del session["metadata"]["ownerReferences"]
    return session


@pytest.mark.usefixtures("slow_polls")
@pytest.mark.parametrize("command", DRAINING_COMMANDS)
def test_a_restore_may_finish_while_the_services_keep_their_pods(
    prod: FakeProduction, command: str
) -> None:
    restore, api = restore_pod(), pod("api-1", "honeydue-2")
    prod.cluster.pods = [restore, api]
    at_its_end = []

    def finish() -> None:
        at_its_end.extend(prod.cluster.pods)
        restore["status"] = {"phase": "Succeeded"}

    prod.cluster.later[1200] = finish

    assert prod.ops(f"nodes {command} --yes") == 0

    assert (at_its_end, prod.cluster.pods) == ([restore, api], [restore])
    progress = prod.output.partition("removing the node from DNS")[2]
    assert progress.count("database-restore-now-7xk2p") == 1


@pytest.mark.usefixtures("slow_polls")
@pytest.mark.parametrize(
    ("running", "ends_it"),
    [(restore_pod(), "job database-restore-now"), (psql_pod(), "pod database-run-4f9a1c")],
    ids=["a Job", "psql"],
)
@pytest.mark.parametrize("command", ["drain", "replace"])
def test_a_timeout_returns_the_node_and_prints_the_command_that_ends_the_work(
    prod: FakeProduction, command: str, running: dict[str, Any], ends_it: str
) -> None:
    prod.cluster.pods = [running]

    assert prod.ops(f"nodes {command} honeydue-2 --yes") == 4

    assert prod.cluster.clock == draining.DRAIN_SECONDS
    assert (prod.in_dns(), cordoned(prod), prod.cluster.pods) == (NODES, [], [running])
    first, second = prod.output.partition("fix: ")[2].splitlines()[:2]
    assert "delete" not in first
    assert second.endswith(f": kubectl --user honeydue-prod -n honeydue delete {ends_it}")


@pytest.mark.parametrize("command", DRAINING_COMMANDS)
def test_the_question_names_each_pod_for_which_the_drain_will_wait(
    prod: FakeProduction, command: str
) -> None:
    ended = pod("backup-of-last-night", "honeydue-2", "Job") | {"status": {"phase": "Succeeded"}}
    prod.cluster.pods = [restore_pod(), psql_pod(), ended, pod("api-1", "honeydue-2")]

    prod.changes_nothing(f"nodes {command}", typed=["n"])

    assert "database-restore-now-7xk2p" in prod.output
    assert "database-run-4f9a1c" in prod.output
    assert "backup-of-last-night" not in prod.output
    assert "api-1" not in prod.output


@pytest.mark.parametrize(("command", "fault"), [("drain", "crash"), ("restart", "power_off")])
def test_a_job_on_a_node_that_is_down_is_neither_named_nor_waited_for(
    prod: FakeProduction, command: str, fault: str
) -> None:
    prod.cluster.pods = [restore_pod()]
    getattr(prod, fault)("honeydue-2")

    assert prod.ops(f"nodes {command} honeydue-2 --yes") == 0

    assert "database-restore" not in prod.output
    assert prod.cluster.clock < 60


@pytest.mark.usefixtures("slow_polls")
def test_a_node_that_goes_down_during_the_wait_stays_out_of_dns(prod: FakeProduction) -> None:
    prod.cluster.pods = [restore_pod()]
    prod.cluster.later[300] = lambda: prod.crash("honeydue-2")

    drain(prod)

    assert (prod.cluster.clock, prod.in_dns()) == (300, OTHERS)
