"""Test the plans of `ops nodes`, and the order in which a node leaves and returns to service.

tests/honeydue/ops/cluster/test_node_steps.py tests when a server must not be erased.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from typing import Any

import httpx2
import pytest

from honeydue.clients.kubernetes.client import NAME, SYSTEM
from honeydue.config.versions import NODE_IMAGE
from honeydue.local import waiting
from honeydue.ops.cluster.maintenance import NodeStep, create_plan, read_unfinished_plan
from honeydue.ops.cluster.node_steps import find_newest_kernel
from honeydue.production.k3s.releases import CARRIED, K3s
from rehearsal.clouds.k3s import RELEASES
from tests.support.fake_cluster import NO_RESPONSE, pod
from tests.support.fake_production import (
    CLOUDFLARE,
    DECLINED,
    K3S_SITE,
    LABELS,
    NODES,
    REGISTRY,
    FakeProduction,
    user_data,
)
from tests.support.fake_program import FakeProgram

REINSTALL = ("stop", "erase", "start")
LOG = """\
2026-11-03 06:21:10 status half-configured linux-image-6.8.0-88-generic:amd64 6.8.0-88.89
2026-11-03 06:21:11 status installed linux-image-6.8.0-88-generic:amd64 6.8.0-88.89
2026-12-02 06:14:40 status installed linux-image-6.8.0-90-generic:amd64 6.8.0-90.91
2026-12-02 06:14:41 status installed linux-image-virtual:amd64 6.8.0-90.91
2026-12-02 06:15:02 status not-installed linux-image-6.8.0-87-generic:amd64 <none>
"""
"""A dpkg log in the format of Ubuntu 24.04."""


@pytest.fixture(autouse=True)
def _more_events(prod: FakeProduction, monkeypatch: pytest.MonkeyPatch) -> None:
    """Add the changes in DNS and in the cluster to `prod.events`."""
    cloudflare = prod.network.apps[CLOUDFLARE]

    def dns(*request: object) -> Any:
        before = set(prod.in_dns())
        response = cloudflare(*request)
        after = set(prod.in_dns())
        prod.events += [("leave DNS", name) for name in before - after]
        prod.events += [("enter DNS", name) for name in after - before]
        return response

    def kubernetes(request: httpx2.Request) -> httpx2.Response:
        name = request.url.path.rpartition("/")[2]
        if b"unschedulable" in request.content:
            prod.events.append(("cordon" if b"true" in request.content else "uncordon", name))
        if request.method == "DELETE" and name.startswith("traefik-"):
            node = name.partition("-on-")[2]
            prod.events.append(("stop Traefik", node))
            start_traefik(prod, node)
        return prod.cluster.respond(request)

    prod.network.apps[CLOUDFLARE] = dns
    prod.network.kubernetes = kubernetes
    monkeypatch.setattr(waiting, "POLL_SECONDS", 100)


def add_traefik(prod: FakeProduction, node: str, generation: str = "2") -> None:
    labels = {NAME: "traefik", "pod-template-generation": generation}
    traefik = pod(f"traefik-{len(prod.events)}-on-{node}", node, "DaemonSet", **labels)
    traefik["metadata"]["namespace"] = SYSTEM
    prod.cluster.pods.append(traefik)


def add_daemon_set(prod: FakeProduction) -> None:
    annotations = {"deprecated.daemonset.template.generation": "2"}
    prod.cluster.others["daemonsets/traefik"] = {"metadata": {"annotations": annotations}}


def start_traefik(prod: FakeProduction, node: str) -> None:
    """Simulate the DaemonSet, whose new pod takes longer than one poll."""

    def become_ready() -> None:
        prod.events.append(("Traefik is ready", node))
        add_traefik(prod, node)

    prod.cluster.later = {prod.cluster.clock + 1.5 * waiting.POLL_SECONDS: become_ready}


def maintained(names: list[str], *work: str) -> list[tuple[str, str]]:
    """Return the events of doing this work on one node after the other."""
    events = ("leave DNS", "cordon", *work, "uncordon", "enter DNS")
    return [(event, name) for name in names for event in events]


def interrupt(prod: FakeProduction, command: str, when: Callable[[], bool]) -> None:
    """Run a command until its first request to the cluster after `when` has become true."""
    respond = prod.network.kubernetes

    def interrupting(request: httpx2.Request) -> httpx2.Response:
        if when():
            prod.network.kubernetes = respond
            raise KeyboardInterrupt
        return respond(request)

    prod.network.kubernetes = interrupting
    assert prod.ops(command) == 130


def test_a_restart_reboots_each_node_once_and_in_turn_although_it_is_interrupted(
    prod: FakeProduction,
) -> None:
    interrupt(prod, "nodes restart --yes", lambda: ("reboot", "honeydue-2") in prod.events)
    prod.refuses("nodes upgrade --yes", "first: ops nodes restart")

    assert prod.ops("nodes restart --yes") == 0

    assert prod.events == maintained(NODES, "reboot")
    assert read_unfinished_plan(prod.cluster) is None


@pytest.mark.parametrize(("command", "has_stale_pod"), [("restart", True), ("replace", False)])
def test_a_node_gets_traffic_only_once_traefik_is_ready_after_boot(
    prod: FakeProduction, command: str, has_stale_pod: bool
) -> None:
    """A Ready node does not imply that Traefik is ready.

    The kubelet may not have updated the pod's status since the last boot, or the DaemonSet may not
    have created the pod yet.
    """
    add_daemon_set(prod)
    datacenter = prod.clouds.datacenter
    boot = datacenter.start.side_effect

    def start(machine: object) -> None:
        boot(machine)
        if has_stale_pod:
            add_traefik(prod, "honeydue-1")
        start_traefik(prod, "honeydue-1")

    datacenter.start.side_effect = datacenter.reboot.side_effect = start

    assert prod.ops(f"nodes {command} honeydue-1 --yes") == 0

    assert [event for event, _ in prod.events[-3:]] == ["Traefik is ready", "uncordon", "enter DNS"]


def test_a_ready_traefik_gets_time_to_load_its_routes_before_its_node_gets_traffic(
    prod: FakeProduction,
) -> None:
    """Until it has also loaded the middlewares, Traefik responds with 404."""
    events_meanwhile: list[tuple[str, str]] = []
    prod.cluster.later[prod.cluster.clock + 5] = lambda: events_meanwhile.extend(prod.events)

    assert prod.ops("nodes restart honeydue-1 --yes") == 0

    assert ("reboot", "honeydue-1") in events_meanwhile
    assert ("enter DNS", "honeydue-1") not in events_meanwhile


def test_a_resumed_restart_does_not_terminate_a_serving_traefik(prod: FakeProduction) -> None:
    command = "nodes restart honeydue-1 --yes"
    interrupt(prod, command, lambda: ("enter DNS", "honeydue-1") in prod.events)
    add_traefik(prod, "honeydue-1")
    prod.events.clear()

    assert prod.ops(command) == 0

    assert [event for event, _ in prod.events[:2]] == ["leave DNS", "stop Traefik"]
    assert prod.in_dns() == NODES


def test_traffic_returns_to_a_node_that_cannot_be_drained(prod: FakeProduction) -> None:
    prod.cluster.pods = [pod("api", "honeydue-1")]
    prod.cluster.evictable = lambda _: False

    assert prod.ops("nodes restart --yes") == 4

    assert "honeydue-1 cannot be drained: api" in prod.output
    assert prod.events == maintained(["honeydue-1"])
    assert read_unfinished_plan(prod.cluster) is None


def test_a_recovered_node_returns_to_dns_before_the_maintenance(prod: FakeProduction) -> None:
    prod.park("honeydue-3")
    prod.refuses("nodes restart honeydue-1", DECLINED, typed=["n"])

    assert prod.ops("nodes restart honeydue-1 --yes") == 0

    assert prod.events == [("enter DNS", "honeydue-3"), *maintained(["honeydue-1"], "reboot")]
    assert "honeydue-3 has recovered" in prod.output


def test_a_ready_node_that_does_not_respond_stays_out_of_dns(prod: FakeProduction) -> None:
    prod.park("honeydue-2", "honeydue-3")
    prod.cluster.health["honeydue-3"] = NO_RESPONSE

    assert prod.ops("nodes upgrade --yes") == 0

    assert prod.in_dns() == ["honeydue-1", "honeydue-2"]


def test_a_node_that_cannot_be_returned_to_dns_stops_no_maintenance(prod: FakeProduction) -> None:
    prod.park("honeydue-3")
    prod.clouds.cloudflare.refuse("forbidden", "POST *")

    assert prod.ops("nodes restart honeydue-1 --yes") == 0

    assert prod.events == maintained(["honeydue-1"], "reboot")
    assert re.search("warning: .*Cloudflare rejected.*ops repair", prod.output, re.DOTALL)


@pytest.mark.parametrize(
    ("dead", "returned"), [(["honeydue-3"], ["honeydue-2"]), (["honeydue-2", "honeydue-3"], [])]
)
def test_no_dead_agent_returns_to_dns_while_the_only_manager_restarts(
    prod: FakeProduction, dead: list[str], returned: list[str]
) -> None:
    prod.keep_managers("honeydue-1")
    prod.park("honeydue-2", "honeydue-3")
    prod.crash(*dead)

    assert prod.ops("nodes restart honeydue-1 --yes") == 0

    assert prod.in_dns() == ["honeydue-1", *returned]


def test_maintenance_refuses_a_node_that_the_quorum_needs(prod: FakeProduction) -> None:
    prod.crash("honeydue-3")

    assert prod.ops("nodes restart honeydue-1 --yes") == 1

    assert re.search("honeydue-1 cannot be taken down.*honeydue-3", prod.output)
    assert prod.events == [("uncordon", "honeydue-1")]


def test_an_upgrade_reinstalls_for_k3s_and_ubuntu_and_reboots_for_a_kernel(
    prod: FakeProduction,
) -> None:
    prod.cluster.listed["honeydue-1"]["status"]["nodeInfo"]["kubeletVersion"] = "v1.36.1+k3s1"
    prod.cluster.others["logs/dpkg.log"] = LOG
    server_id = str(prod.server("honeydue-3")["id"])
    with prod.clouds.hetzner.store.transaction() as state:
        state["servers"][server_id]["image"]["name"] = "ubuntu-22.04"

    def second_and_last_columns() -> list[tuple[str, str]]:
        return re.findall(r"(?m)^ *honeydue-\d +(\w+).*  (\S.*)", prod.output)

    assert prod.ops("nodes list") == 0
    updates = [update for _, update in second_and_last_columns()]
    assert updates == [f"K3s {CARRIED.version}", "kernel 6.8.0-90", NODE_IMAGE]

    prod.ops("nodes upgrade", typed=["n"])
    assert [work for work, _ in second_and_last_columns()] == ["reinstall", "reboot", "reinstall"]


def test_an_upgrade_replaces_only_outdated_traefik_pods_while_their_node_has_no_traffic(
    prod: FakeProduction,
) -> None:
    add_daemon_set(prod)
    for name, generation in zip(NODES, ("1", "2", "1"), strict=True):
        add_traefik(prod, name, generation)

    assert prod.ops("nodes upgrade --yes") == 0

    outdated = ["honeydue-1", "honeydue-3"]
    assert prod.events == maintained(outdated, "stop Traefik", "Traefik is ready")


def test_an_upgrade_finishes_the_update_of_traefik_that_the_new_k3s_brings(
    prod: FakeProduction,
) -> None:
    """The first node has started its Traefik before any other manager could serve the new chart."""
    add_daemon_set(prod)
    boot = prod.clouds.datacenter.start.side_effect

    def start(machine: Any) -> None:
        boot(machine)
        if machine.name == "honeydue-2":
            prod.cluster.pods[0]["metadata"]["labels"]["pod-template-generation"] = "1"
        add_traefik(prod, machine.name)

    prod.clouds.datacenter.start.side_effect = start

    assert prod.ops("nodes upgrade v1.37 --yes") == 0

    assert prod.events[-6:] == maintained(["honeydue-1"], "stop Traefik", "Traefik is ready")
    assert read_unfinished_plan(prod.cluster) is None


def test_an_upgrade_says_if_an_update_of_traefik_is_still_pending(prod: FakeProduction) -> None:
    prod.cluster.others["jobs/helm-install-traefik"] = {"status": {"active": 1}}
    assert prod.ops("nodes upgrade v1.37 --yes") == 0
    assert re.search("Traefik is still pending.*ops nodes upgrade", prod.output, re.DOTALL)


def test_the_list_shows_what_runs_on_each_node_and_how_full_it_is(prod: FakeProduction) -> None:
    memory = {"workingSetBytes": 3.1e9, "availableBytes": 4.8e9}
    disk = {"capacityBytes": 80e9, "availableBytes": 64e9}
    prod.cluster.others["stats/summary"] = json.dumps({"node": {"memory": memory, "fs": disk}})
    for number, service in enumerate(["api", "redis", "api"]):
        prod.cluster.pods.append(pod(f"{service}-{number}", "honeydue-1", **{NAME: service}))
    assert prod.ops("nodes drain honeydue-2 --yes") == 0
    prod.power_off("honeydue-2")

    assert prod.ops("nodes list") == 0

    assert re.search(r"honeydue-1 +healthy +3.1/7.9 GB +16/80 GB", prod.output)
    assert re.search(r"honeydue-2 +drained +- +-", prod.output)
    assert "honeydue-1: api (2), redis\n" in prod.output
    assert "honeydue-3: none\n" in prod.output
    assert max(map(len, prod.output.splitlines())) <= 80


def test_an_upgrade_installs_and_records_the_newest_release_with_its_own_checksum(
    prod: FakeProduction,
) -> None:
    newest = K3s("v1.37.2+k3s1", RELEASES["v1.37.2+k3s1"])

    assert prod.ops("nodes upgrade v1.37 --yes") == 0

    assert "is untested" in prod.output
    assert prod.events == maintained(NODES, *REINSTALL)
    assert prod.server("honeydue-3")["user_data"] == user_data("honeydue-3", newest)
    assert prod.setting("honeydue:k3s") == str(newest)


def test_a_rollback_after_an_upgrade_returns_to_the_release_and_keeps_k3s(
    prod: FakeProduction,
) -> None:
    program = FakeProgram(prod)
    program.up({"release": "bbbbbbb"})
    assert prod.ops("nodes upgrade v1.37 --yes") == 0
    upgraded, servers = prod.setting("honeydue:k3s"), prod.all("servers")

    assert prod.ops("rollback --yes") == 0

    assert program.running() == prod.setting("honeydue:release") == "aaaaaaa"
    assert (prod.setting("honeydue:k3s"), prod.all("servers")) == (upgraded, servers)
    assert "hcloud" in str(prod.pulumi.updates[-1].exclude), "its settings have the old K3s"


def test_no_node_is_drained_for_a_k3s_that_it_could_not_install(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(RELEASES, "v1.36.7+k3s1", "")
    monkeypatch.delitem(RELEASES, "v1.37.2+k3s1")
    for version, cause in (("v1.38", "too far"), ("v1.37", "no release"), ("", "no checksum")):
        prod.refuses(f"nodes upgrade {version} --yes", cause)

    prod.edit({"honeydue:k3s": f"v1.36.5+k3s1@sha256:{CARRIED.sha256}"})
    prod.refuses("nodes replace honeydue-1 --yes", RELEASES["v1.36.5+k3s1"])


@pytest.mark.parametrize("unreachable", [K3S_SITE, REGISTRY])
def test_no_node_is_reinstalled_while_its_downloads_are_unavailable(
    prod: FakeProduction, unreachable: str
) -> None:
    containers = [{"image": f"{REGISTRY}/admin/honeydue-api@sha256:{0:064}"}]
    prod.cluster.others["deployments/api"] = {
        "metadata": {"name": "api", "namespace": "honeydue"},
        "spec": {"template": {"spec": {"containers": containers}}},
    }
    del prod.network.apps[unreachable]
    prod.refuses("nodes replace honeydue-1 --yes", "no server was reinstalled")


def test_maintenance_skips_a_node_that_was_removed_from_the_settings(prod: FakeProduction) -> None:
    steps = {"honeydue-1": NodeStep("rebuild", "1"), "honeydue-4": NodeStep("rebuild", "4")}
    create_plan(prod.cluster, "upgrade", steps)
    prod.clouds.add_server("honeydue-4", LABELS | {"role": "agent"})
    prod.events.clear()

    assert prod.ops("nodes upgrade --yes") == 0

    assert prod.events == maintained(["honeydue-1"], *REINSTALL)


def test_only_one_of_two_operators_begins_a_maintenance(prod: FakeProduction) -> None:
    def begin_another() -> None:
        create_plan(prod.cluster, "restart", {"honeydue-1": NodeStep("reboot", "1")})

    assert prod.ops("nodes restart", typed=["y"], meanwhile=begin_another) == 1

    assert "has been modified" in prod.output
    assert prod.events == []


def test_a_misspelt_node_is_reported_with_the_valid_names(prod: FakeProduction) -> None:
    prod.refuses("nodes replace honeydue2 --yes", "choose one of honeydue-1")


def test_consent_ends_if_a_node_reboots_during_the_prompt(prod: FakeProduction) -> None:
    """With its old boot ID, the node would seem to be back before our own reboot has begun."""

    def reboot() -> None:
        prod.cluster.listed["honeydue-2"]["status"]["nodeInfo"]["bootID"] = "new"

    assert prod.ops("nodes restart honeydue-2", typed=["y"], meanwhile=reboot) == 1
    assert (prod.events, prod.in_dns()) == ([], NODES)


def test_a_removed_kernel_is_not_the_newest() -> None:
    removal = """\
2026-12-09 06:00:01 status installed linux-image-6.8.0-88-generic:amd64 6.8.0-88.89
2026-12-09 06:00:02 status config-files linux-image-6.8.0-88-generic:amd64 6.8.0-88.89
"""
    later = "2026-12-20 06:00:00 status installed linux-image-6.8.0-100-generic:amd64 6.8.0-100.1\n"
    assert find_newest_kernel(LOG + removal) == "6.8.0-90-generic"
    assert find_newest_kernel(later + LOG) == "6.8.0-100-generic"
    assert find_newest_kernel(removal) == ""
