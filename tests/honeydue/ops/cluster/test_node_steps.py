"""Test which server `ops nodes` erases or reboots, and when it must not."""

from __future__ import annotations

import re
from typing import Any

import httpx2
import pytest
import requests

from honeydue.clients.kubernetes.client import NAME, Response
from honeydue.local import waiting
from honeydue.production.k3s.releases import CARRIED
from tests.support.fake_cluster import pod
from tests.support.fake_production import (
    DECLINED,
    HOST,
    LOCKED,
    NODES,
    REGISTRY,
    FakeProduction,
    user_data,
)

REPLACE = "nodes replace honeydue-2 --yes"


def reinstalled(*names: str) -> list[tuple[str, str]]:
    return [(event, name) for name in names for event in ("stop", "erase", "start")]


def run_k3s(prod: FakeProduction, name: str, version: str) -> None:
    prod.cluster.listed[name]["status"]["nodeInfo"]["kubeletVersion"] = version


@pytest.fixture(autouse=True)
def _servers_with_pods(prod: FakeProduction, monkeypatch: pytest.MonkeyPatch) -> None:
    prod.cluster.pods = [pod(f"api-on-{name}", name) for name in NODES]
    monkeypatch.setattr(waiting, "POLL_SECONDS", 1000)  # Each wait checks twice, and times out.


def test_only_the_named_server_is_erased_once_it_has_no_users_pods_or_vote(
    prod: FakeProduction,
) -> None:
    before, others = prod.all("servers"), ["honeydue-1", "honeydue-3"]
    record = prod.clouds.datacenter.erase.side_effect
    in_service: list[tuple[list[str], ...]] = []

    def erase(machine: object) -> None:
        with_pods = [pod["spec"]["nodeName"] for pod in prod.cluster.pods]
        in_service.append((prod.in_dns(), with_pods, list(prod.cluster.listed)))
        record(machine)

    prod.clouds.datacenter.erase.side_effect = erase

    assert prod.ops(REPLACE) == 0

    assert prod.events == reinstalled("honeydue-2")
    assert in_service == [(others, others, others)]
    before["honeydue-2"]["user_data"] = user_data("honeydue-2")
    assert prod.all("servers") == before, "it is protected again"
    assert prod.in_dns() == NODES
    assert not prod.plaintext(user_data("honeydue-2"))


@pytest.mark.parametrize("command", ["replace honeydue-2", "upgrade v1.37"])
def test_declined_maintenance_changes_nothing(prod: FakeProduction, command: str) -> None:
    prod.refuses(f"nodes {command}", DECLINED, ["n"])


def test_no_server_is_erased_beside_another_command(prod: FakeProduction) -> None:
    prod.hold_lock()
    prod.refuses(REPLACE, LOCKED)


def test_no_other_server_is_erased_while_an_agent_is_lost(prod: FakeProduction) -> None:
    prod.keep_managers("honeydue-1")
    prod.lose("honeydue-3")
    prod.refuses(REPLACE, "no longer has the server honeydue-3")


def test_no_server_is_erased_that_could_not_pull_an_image(prod: FakeProduction) -> None:
    containers = [{"image": f"{REGISTRY}/admin/honeydue-api@sha256:{0:064}"}]
    prod.cluster.others["deployments/api"] = {
        "metadata": {"name": "api", "namespace": "honeydue"},
        "spec": {"template": {"spec": {"containers": containers}}},
    }
    prod.refuses(REPLACE, "unable to pull")


UNVERIFIED_K3S = {"honeydue:k3s": f"{CARRIED.version}@sha256:{0:064}"}


def test_an_edit_at_the_prompt_does_not_change_the_k3s_that_is_installed(
    prod: FakeProduction,
) -> None:
    command = "nodes replace honeydue-2"
    assert prod.ops(command, typed=["y"], meanwhile=lambda: prod.edit(UNVERIFIED_K3S)) == 0
    assert prod.all("servers")["honeydue-2"]["user_data"] == user_data("honeydue-2")


def test_no_server_is_erased_to_install_a_k3s_that_was_not_verified(prod: FakeProduction) -> None:
    prod.edit(UNVERIFIED_K3S)
    prod.refuses(REPLACE, "does not match the published one")


def test_no_server_is_erased_if_another_manager_fails_during_the_drain(
    prod: FakeProduction,
) -> None:
    def evict(_: str) -> bool:
        prod.crash("honeydue-3")
        return True

    prod.cluster.evictable = evict

    assert prod.ops(REPLACE) == 4

    assert (prod.events, list(prod.cluster.listed)) == ([], NODES)
    assert prod.in_dns() == NODES


def test_a_dead_node_that_is_not_replaced_gets_no_users(prod: FakeProduction) -> None:
    prod.crash("honeydue-2", "honeydue-3")
    prod.park("honeydue-2")

    prod.refuses(REPLACE, "would lose quorum")


def test_a_resumed_replacement_does_not_erase_the_server_again(prod: FakeProduction) -> None:
    boot = prod.clouds.datacenter.start.side_effect
    prod.clouds.datacenter.start.side_effect = None  # It boots later than the command waits.
    prod.clouds.datacenter.reboot.side_effect = None
    assert prod.ops(REPLACE) == 4
    assert prod.in_dns() == ["honeydue-1", "honeydue-3"]
    boot(*prod.clouds.datacenter.start.call_args.args)

    assert prod.ops(REPLACE) == 0

    assert prod.clouds.datacenter.erase.call_count == 1
    assert prod.in_dns() == NODES


def test_a_failed_reinstall_keeps_the_node_out_of_dns_until_it_is_repeated(
    prod: FakeProduction,
) -> None:
    prod.clouds.request(
        "PUT", f"/_rehearsal/servers/{prod.server('honeydue-2')['id']}/rebuild-fails"
    )
    assert prod.ops(REPLACE) == 4
    assert prod.in_dns() == ["honeydue-1", "honeydue-3"]

    assert prod.ops(REPLACE) == 0

    assert prod.events == reinstalled("honeydue-2")


def test_an_upgrade_erases_only_older_nodes_and_begins_with_the_managers(
    prod: FakeProduction,
) -> None:
    prod.keep_managers("honeydue-2", "honeydue-3")
    for name in ("honeydue-1", "honeydue-3"):
        run_k3s(prod, name, "v1.36.1+k3s1")
    run_k3s(prod, "honeydue-2", "v1.36.99+k3s1")

    assert prod.ops(f"nodes upgrade {CARRIED.version} --yes") == 0

    assert prod.events == reinstalled("honeydue-3", "honeydue-1")


def test_the_only_manager_is_erased_only_with_the_consent_of_a_rebuild(
    prod: FakeProduction,
) -> None:
    prod.keep_managers("honeydue-1")
    prod.refuses("nodes replace honeydue-1 --yes", "ops rebuild --new-keys")


@pytest.mark.parametrize(
    ("command", "events"),
    [
        ("replace honeydue-2", reinstalled("honeydue-2")),
        ("restart honeydue-1", [("reboot", "honeydue-1")]),
    ],
)
def test_other_maintenance_keeps_the_cluster_of_a_single_manager(
    prod: FakeProduction, command: str, events: list[tuple[str, str]]
) -> None:
    prod.keep_managers("honeydue-1")
    assert prod.ops(f"nodes {command} --yes --stack prod") == 0
    assert (prod.events, prod.pulumi.updates) == (events, [])


def test_one_of_two_managers_is_not_rebooted(prod: FakeProduction) -> None:
    prod.keep_managers("honeydue-1", "honeydue-2")
    assert prod.ops("nodes restart honeydue-2 --yes") == 1
    assert prod.events == []


def let_the_lease_holder_leave(prod: FakeProduction, name: str) -> list[str]:
    """Simulate K3s when this node holds its lease. Return the events, which are added later."""
    cluster, events = prod.cluster, []

    def rejoin() -> None:
        if ("stop", name) not in prod.events:
            events.append("rejoined")

    def respond(request: httpx2.Request) -> httpx2.Response:
        is_deletion = (request.method, request.url.path) == ("DELETE", f"/api/v1/nodes/{name}")
        if not is_deletion or name not in cluster.listed:
            return cluster.respond(request)
        if not events:
            events.append("left while off" if prod.events else "left while running")
            cluster.health[name] = Response(500, "[-]etcd failed")
            cluster.later[cluster.clock + 7] = rejoin
            cluster.later[cluster.clock + 70] = lambda: cluster.listed.pop(name)
        return httpx2.Response(200, json={})

    prod.network.kubernetes = respond
    return events


@pytest.mark.parametrize(("managers", "how"), [(3, "left while off"), (2, "left while running")])
def test_the_lease_holder_is_powered_off_as_soon_as_the_quorum_allows(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch, managers: int, how: str
) -> None:
    monkeypatch.setattr(waiting, "POLL_SECONDS", 5)
    prod.keep_managers(*NODES[:managers])
    events = let_the_lease_holder_leave(prod, "honeydue-2")

    assert prod.ops(REPLACE) == 0

    assert (events, prod.events) == ([how], reinstalled("honeydue-2"))


def test_a_removal_is_retried_after_the_election_of_a_new_leader(prod: FakeProduction) -> None:
    def respond(request: httpx2.Request) -> httpx2.Response:
        if prod.events and not prod.cluster.clock:
            return httpx2.Response(500)
        return prod.cluster.respond(request)

    prod.network.kubernetes = respond
    assert prod.ops(REPLACE) == 0


def interrupt_after(prod: FakeProduction, action: str) -> None:
    """Run a replacement until Hetzner has received this action."""
    send = requests.request

    def request(method: str, url: str, **options: Any) -> requests.Response:
        response = send(method, url, **options)
        if url.endswith(f"/actions/{action}"):
            raise KeyboardInterrupt
        return response

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(requests, "request", request)
        assert prod.ops(REPLACE) == 130


def first_fix(prod: FakeProduction) -> str:
    prod.ops("status")
    return str(re.findall(r"(?m)^ +fix .*?ops (.*)", prod.output)[0])


@pytest.mark.parametrize("action", ["poweroff", "change_protection", "rebuild", "poweron"])
def test_a_replacement_resumes_after_any_step(prod: FakeProduction, action: str) -> None:
    interrupt_after(prod, action)

    assert prod.ops(REPLACE) == 0

    assert (prod.events, prod.in_dns()) == (reinstalled("honeydue-2"), NODES)


def test_a_node_that_is_off_but_still_ready_is_not_drained(prod: FakeProduction) -> None:
    prod.power_off("honeydue-2")
    prod.cluster.listed["honeydue-2"]["status"]["conditions"][0]["status"] = "True"
    prod.cluster.evictable = lambda _: False  # Its pods would never finish terminating.
    assert prod.ops(REPLACE) == 0


@pytest.mark.parametrize("has_plan", [True, False])
def test_neither_the_advice_nor_a_rebuild_starts_a_removed_member(
    prod: FakeProduction, has_plan: bool
) -> None:
    interrupt_after(prod, "change_protection")
    prod.pulumi.during_update = lambda: None
    if not has_plan:
        del prod.cluster.others["configmaps/node-maintenance"]

    assert prod.ops("rebuild --yes") != 0
    assert prod.ops(f"{first_fix(prod)} --yes") == 0

    assert prod.events == reinstalled("honeydue-2")


def test_an_interrupted_deletion_is_finished_instead_of_undone(prod: FakeProduction) -> None:
    prod.edit({"honeydue:cluster.nodes": [{"name": "honeydue-1"}]})
    prod.park("honeydue-2")
    prod.power_off("honeydue-2")
    prod.cluster.listed["honeydue-2"]["metadata"]["deletionTimestamp"] = "2027-01-01T03:00:00Z"
    assert first_fix(prod) == "repair --allow-danger"


def test_a_reinstalled_server_without_k3s_is_healed_by_a_reboot(prod: FakeProduction) -> None:
    prod.clouds.datacenter.start.side_effect = None

    assert prod.ops(REPLACE) == 0

    assert prod.events == [(event, "honeydue-2") for event in ("stop", "erase", "reboot")]


def test_a_server_that_never_joined_can_be_reinstalled(prod: FakeProduction) -> None:
    del prod.cluster.listed["honeydue-2"]
    assert prod.ops(REPLACE) == 0
    assert prod.events == reinstalled("honeydue-2")


@pytest.mark.parametrize(("node", "is_announced"), [("honeydue-2", True), ("honeydue-3", False)])
def test_the_downtime_of_a_single_replica_is_announced_before_the_confirmation(
    prod: FakeProduction, node: str, is_announced: bool
) -> None:
    prod.cluster.pods = [pod("api-1", "honeydue-2", **{NAME: "api"})]
    prod.ops(f"nodes restart {node}", typed=["n"])
    assert (HOST in prod.output, prod.events) == (is_announced, [])


def test_a_rebuild_without_quorum_starts_only_the_members(prod: FakeProduction) -> None:
    interrupt_after(prod, "change_protection")
    prod.power_off("honeydue-3")
    prod.cluster.health["honeydue-1"] = Response(500, "[-]etcd failed")

    prod.ops("rebuild --yes")

    assert prod.events == [("start", "honeydue-3")]


def test_a_node_that_we_powered_off_is_not_powered_on_again(prod: FakeProduction) -> None:
    interrupt_after(prod, "poweroff")
    assert first_fix(prod) == "nodes replace honeydue-2"
    prod.ops("rebuild --yes")
    assert prod.events == [("stop", "honeydue-2")]
    assert prod.ops(REPLACE) == 0
