"""Test which servers and nodes `pulumi up` erases, powers off or removes, and which it spares."""

from __future__ import annotations

import asyncio
import copy
from collections.abc import Mapping
from types import SimpleNamespace
from typing import Any, Final, cast

import pulumi
import pytest
from lightkube.resources.core_v1 import Pod

from honeydue.clients.hetzner import Hetzner, is_protected
from honeydue.clients.pulumi.state import State
from honeydue.config.models.cluster import ClusterSettings
from honeydue.config.operation import Deploy, Operation, Rebuild, Repair, Rollback
from honeydue.errors import NodeError
from honeydue.production.hetzner import join_cluster, outage
from honeydue.production.hetzner.addresses import NodeAddress
from honeydue.production.hetzner.check_plan import Project
from honeydue.production.hetzner.leave_cluster import NodeRemoval
from honeydue.production.hetzner.nodes import Nodes, NodesArgs
from honeydue.production.hetzner.server_plan import plan_servers, require_usable_cluster
from tests.support import sample
from tests.support.fake_api import FakeApi
from tests.support.hetzner_cloud import BASE, Running
from tests.support.recording import Recorded, Recording, record
from tests.support.state import entry
from tests.support.vendor_faults import Fault, inject

NODES: Final = ("honeydue-1", "honeydue-2", "honeydue-3")
FOREIGN: Final = "another-stacks-server"
SETTINGS: Final = sample.settings()
DEPLOY: Final = Deploy()
REBUILD: Final = Rebuild(from_file=True)
ROLLBACK: Final = Rollback(revision=1)
WITHOUT_THE_THIRD: Final = sample.settings(
    sample.config("cluster.nodes", [{"name": f"honeydue-{number}"} for number in (1, 2, 4)])
).cluster
ONLY_A_NEW_NODE: Final = sample.settings(
    sample.config("cluster.nodes", [{"name": "honeydue-4"}])
).cluster


class Production:
    """Three protected servers that form a cluster, and a foreign server in the same project."""

    def __init__(self, fake: Running, monkeypatch: pytest.MonkeyPatch) -> None:
        self.fake = fake
        self.hetzner = Hetzner(sample.CONFIG["hcloudToken"])
        self.cluster = FakeApi()
        self.cluster.own_the_clock(monkeypatch)
        self.ids = {name: self.order(name, SETTINGS.labels) for name in NODES}
        self.order(FOREIGN, {})
        fake.datacenter.reset_mock()

    def order(self, name: str, labels: Mapping[str, str]) -> str:
        server = {"name": name, "labels": {**labels, "role": "manager"}, **BASE}
        id_ = self.fake.request("POST", "/servers", server)[1]["server"]["id"]
        protection = {"delete": True, "rebuild": True}
        self.fake.request("POST", f"/servers/{id_}/actions/change_protection", protection)
        return str(id_)

    def servers(self) -> dict[str, Any]:
        with self.fake.cloud.app.store.transaction() as stored:
            return {server["name"]: copy.deepcopy(server) for server in stored["servers"].values()}

    def state(self, *names: str, discarded: bool = False) -> State:
        """Return a state in which all nodes have joined, and these still have their server."""
        nodes = entry(outage.NODES, "nodes", joined=self.ids, **{outage.DISCARDED: discarded})
        return State(
            [nodes, *(entry("hcloud:index/server:Server", name, name=name) for name in names)]
        )

    def lose(self, name: str) -> None:
        self.fake.operate("DELETE", f"/servers/{name}")
        self.cluster.lose(name)


@pytest.fixture
def production(hetzner: Running, monkeypatch: pytest.MonkeyPatch) -> Production:
    return Production(hetzner, monkeypatch)


def known(value: object) -> Any:
    return pulumi.Output.from_input(value)


# --- erasing ---


def up(
    production: Production, state: State, operation: Operation, *, preview: bool = False
) -> Recording:
    """Declare the nodes as `program.py` does."""

    def program() -> None:
        plan = plan_servers(
            SETTINGS.cluster,
            state,
            replaces_lost=isinstance(operation, Rebuild),
            is_frozen=isinstance(operation, Rollback),
        )
        require_usable_cluster(SETTINGS.cluster, plan)
        texts = ("server_ca", "token", "agent_token", "password", "agent_key")
        pki = SimpleNamespace(files={}, **{name: known(name) for name in texts})
        addresses = [
            NodeAddress(
                name=name,
                ipv4=known(f"203.0.113.{number}"),
                ipv6=known(f"2001:db8:{number}::1"),
                ipv4_id=known(number),
                ipv6_id=known(number),
            )
            for number, name in enumerate(NODES, start=1)
        ]
        args = NodesArgs(
            settings=SETTINGS,
            plan=plan,
            addresses=addresses,
            pki=cast(Any, pki),
            api=known(production.cluster),
            running=known(production.cluster.nodes()),
            cloudflare_cidrs=["173.245.48.0/20"],
        )
        Nodes("nodes", args, pulumi.ResourceOptions())

    def outputs(resource: Recorded) -> Mapping[str, Any]:
        return {"id": production.ids[resource.name]} if resource.name in NODES else {}

    return record(program, stack="prod", outputs=outputs, preview=preview)


def test_rebuilding_the_cluster_powers_off_all_old_servers_before_it_erases_any(
    production: Production,
) -> None:
    production.hetzner.protect(production.hetzner.servers()["honeydue-2"], on=False)
    before = production.servers()
    up(production, production.state("honeydue-1", "honeydue-2", FOREIGN, discarded=True), REBUILD)
    calls = [name for name, _, _ in production.fake.datacenter.mock_calls if name != "update"]
    assert calls[:2] == ["stop", "stop"]
    assert sorted(calls[2:]) == ["erase", "erase", "start", "start"]
    for name, server in production.servers().items():
        if name in ("honeydue-3", FOREIGN):  # This run has just created the third.
            assert server == before[name]
        else:
            assert f"node-name: {name}\n" in server["user_data"]
            assert (server["power"], server["protection"]) == ("on", before[name]["protection"])


def test_no_server_is_erased_if_one_cannot_be_powered_off(production: Production) -> None:
    path = f"/servers/{production.ids['honeydue-3']}/actions/poweroff"
    inject(production.fake.cloud.app, Fault("status", "POST", path, status=403, code="forbidden"))
    with pytest.raises(NodeError, match="honeydue-3"):
        up(production, production.state(*NODES, discarded=True), REBUILD)
    assert {name for name, _, _ in production.fake.datacenter.mock_calls} <= {"stop"}


def test_replacing_one_lost_server_leaves_the_others_alone(production: Production) -> None:
    before = production.servers()
    recording = up(production, production.state(*NODES[:2]), REBUILD)
    assert {server.name for server in recording.all("Server")} == set(NODES)
    assert production.servers() == before


def test_no_preview_and_no_command_except_a_rebuild_resumes_an_unfinished_rebuild(
    production: Production,
) -> None:
    before, state = production.servers(), production.state(*NODES, discarded=True)
    for operation in (DEPLOY, Repair(), ROLLBACK):
        with pytest.raises(NodeError):
            up(production, state, operation)
    up(production, state, REBUILD, preview=True)
    assert production.servers() == before


# --- another network zone ---


def test_the_subnet_is_replaced_only_for_another_zone_and_before_any_server_exists(
    production: Production,
) -> None:
    def keeps_the_subnet(zone: str, *more: Any) -> bool:
        key = entry("tls:index/privateKey:PrivateKey", "key")
        subnet = entry("hcloud:index/networkSubnet:NetworkSubnet", "subnet", networkZone=zone)
        recording = up(production, State([key, subnet, *more]), REBUILD, preview=True)
        return bool(recording.one("NetworkSubnet").protect)

    server = entry("hcloud:index/server:Server", "honeydue-1", name="honeydue-1")
    assert keeps_the_subnet("eu-central", server)
    assert keeps_the_subnet("eu-central"), "this run will create the servers"
    assert not keeps_the_subnet("us-east")
    for used in (server, *production.state().resources):
        with pytest.raises(NodeError, match="network zone"):
            keeps_the_subnet("us-east", used)


# --- after a refresh has dropped a lost server from the state ---


def test_a_deploy_skips_a_lost_server_and_remembers_it_for_the_next_run(
    production: Production,
) -> None:
    production.lose("honeydue-3")
    recording = up(production, production.state(*NODES[:2]), DEPLOY)
    assert {server.name for server in recording.all("Server")} == set(NODES[:2])
    nodes = recording.one(outage.NODES)
    assert recording.component_outputs[nodes.urn] == {"joined": production.ids}


def test_a_deploy_leaves_a_lost_majority_to_the_rebuild(production: Production) -> None:
    with pytest.raises(NodeError, match=r"quorum.*honeydue-2, honeydue-3"):
        up(production, production.state("honeydue-1"), DEPLOY)


# --- removing the node of a lost server ---


def remove_lost_nodes(
    production: Production,
    state: State,
    operation: Operation = DEPLOY,
    *,
    cluster: ClusterSettings = WITHOUT_THE_THIRD,
    labels: Mapping[str, str] = SETTINGS.labels,
    preview: bool = False,
) -> set[str]:
    """Return the names of the nodes that the run has removed."""
    project = Project.read(production.hetzner, labels)
    plan = plan_servers(
        cluster,
        state,
        replaces_lost=isinstance(operation, Rebuild),
        is_frozen=isinstance(operation, Rollback),
    )

    def program() -> None:
        api = production.cluster
        outputs = known(api.nodes()), known(api), known(project)
        check = join_cluster.check_cluster_and_remove_lost_nodes(
            cluster, plan, *outputs, k3s=SETTINGS.k3s
        )
        known(check).apply(str)

    record(program, stack="prod", preview=preview)
    return set(NODES) - production.cluster.listed.keys()


def test_a_node_that_is_down_but_has_a_server_is_not_removed(production: Production) -> None:
    production.lose("honeydue-3")
    production.cluster.lose("honeydue-2")
    with production.fake.cloud.app.store.transaction() as stored:
        stored["servers"][production.ids["honeydue-2"]]["labels"] = {}
    assert remove_lost_nodes(production, production.state(*NODES)) == {"honeydue-3"}


def test_a_lost_node_is_kept_by_a_run_that_must_not_or_cannot_judge_it(
    production: Production,
) -> None:
    production.lose("honeydue-3")
    state = production.state(*NODES[:2])
    assert not remove_lost_nodes(production, state, preview=True)
    assert not remove_lost_nodes(production, state, cluster=SETTINGS.cluster), "it is configured"
    assert not remove_lost_nodes(production, state, labels={"of": "another project"})
    assert not remove_lost_nodes(production, state, ROLLBACK)
    assert not remove_lost_nodes(production, production.state(*NODES, discarded=True), REBUILD)


# --- removing a node from the config ---


def leave(
    production: Production,
    *names: str,
    cluster: ClusterSettings = WITHOUT_THE_THIRD,
    preview: bool = False,
) -> None:
    """Call the hook that Pulumi calls before it deletes each of these servers."""

    async def call_hooks() -> None:
        api = production.cluster
        removal = NodeRemoval(cluster, production.hetzner, known(api), known(api.nodes()))
        (hook,) = cast(Any, removal.hooks().before_delete)
        await asyncio.gather(*(hook(SimpleNamespace(name=name)) for name in names))

    record(lambda: known(call_hooks()).apply(str), preview=preview)


def add_addresses(production: Production) -> None:
    for name in NODES[1:]:
        for family in ("ipv4", "ipv6"):
            address = {"name": f"{name}-{family}", "type": family, "location": "nbg1"}
            id_ = production.fake.request("POST", "/primary_ips", address)[1]["primary_ip"]["id"]
            path = f"/primary_ips/{id_}/actions/change_protection"
            production.fake.request("POST", path, {"delete": True})


def test_only_the_leaving_node_is_drained_powered_off_and_unprotected(
    production: Production,
) -> None:
    add_addresses(production)
    for name in NODES:
        production.cluster.add_pod(name, "api", name)
    before = production.servers()
    nodes_at_power_off: list[str] = []
    listed = production.cluster.listed
    production.fake.datacenter.stop.side_effect = lambda _: nodes_at_power_off.extend(listed)
    leave(production, "honeydue-3")
    assert production.cluster.names(Pod) == set(listed) == set(NODES[:2])
    assert "honeydue-3" in nodes_at_power_off, "it would rejoin if it left etcd first"
    servers = production.servers()
    assert [name for name in servers if servers[name] != before[name]] == ["honeydue-3"]
    assert not servers["honeydue-3"]["protection"]["delete"]
    addresses = production.hetzner.primary_ips()
    protected = {name for name, address in addresses.items() if is_protected(address)}
    assert protected == {"honeydue-2-ipv4", "honeydue-2-ipv6"}


def test_a_node_that_is_down_leaves_without_a_drain(production: Production) -> None:
    production.cluster.add_pod("api-3", "api", "honeydue-3")
    production.cluster.evictable = lambda _: False
    production.cluster.lose("honeydue-3")
    leave(production, "honeydue-3")
    assert production.servers()["honeydue-3"]["power"] == "off"


def test_a_node_that_must_not_leave_yet_keeps_running_and_stays_protected(
    production: Production,
) -> None:
    cluster, before = production.cluster, production.servers()
    cluster.add_pod("api-3", "api", "honeydue-3")
    leave(production, "honeydue-3", preview=True)
    with pytest.raises(NodeError):  # It is still in the config.
        leave(production, "honeydue-2")
    cluster.lose("honeydue-2")
    cluster.later[3] = lambda: cluster.skip(3600)
    with pytest.raises(NodeError):  # etcd would lose its quorum.
        leave(production, "honeydue-3")
    assert (production.servers(), cluster.requests) == (before, [])


def test_a_node_that_cannot_be_drained_keeps_running_and_stays_protected(
    production: Production,
) -> None:
    cluster, before = production.cluster, production.servers()
    cluster.add_pod("api-3", "api", "honeydue-3")
    cluster.evictable = lambda _: False
    cluster.later[3] = lambda: cluster.skip(3600)
    with pytest.raises(NodeError):
        leave(production, "honeydue-3")
    assert (production.servers(), tuple(cluster.listed)) == (before, NODES)


def test_a_removal_names_a_running_job_in_its_preview_and_lets_it_finish(
    production: Production, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster, warnings = production.cluster, []
    monkeypatch.setattr("pulumi.log.warn", lambda text, *_, **__: warnings.append(text))
    about = {"ownerReferences": [{"kind": "Job", "name": "cleanup-29"}]}
    job = cluster.add_pod("cleanup-29-x", "cleanup", "honeydue-3", metadata=about)
    leave(production, "honeydue-3", preview=True)
    assert "cleanup-29-x" in "".join(warnings)

    cluster.later[30] = lambda: job.update(status={"phase": "Succeeded"})
    leave(production, "honeydue-3")
    assert (cluster.clock, cluster.names(Pod)) == (30, {"cleanup-29-x"})


def test_nodes_leave_one_at_a_time_so_that_the_last_manager_stays(production: Production) -> None:
    cluster = production.cluster
    del cluster.listed["honeydue-1"]
    cluster.later[3] = lambda: cluster.skip(3600)
    with pytest.raises(NodeError):
        leave(production, *NODES[1:], cluster=ONLY_A_NEW_NODE)
    assert list(cluster.listed) == ["honeydue-3"]
