"""Everything that a node is at Hetzner, but its addresses: network, firewall, servers."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import pulumi
import pulumi_hcloud as hcloud
from pydantic import SecretStr

from honeydue.clients import state
from honeydue.clients.cluster import Cluster, Node
from honeydue.clients.hetzner import Hetzner
from honeydue.clients.registry import Login
from honeydue.config.mode import is_rollback
from honeydue.config.settings import ClusterSettings, Operator
from honeydue.errors import OpsError
from honeydue.hetzner import check_plan, join_cluster
from honeydue.hetzner.addresses import NodeAddress
from honeydue.hetzner.check_plan import Project
from honeydue.hetzner.firewall import Firewall, FirewallArgs
from honeydue.hetzner.leave_cluster import Leaving
from honeydue.hetzner.network import Network, NetworkArgs
from honeydue.hetzner.servers import Servers, ServersArgs
from honeydue.k3s.pki import Pki
from honeydue.k3s.releases import K3s, check_step


@dataclass(frozen=True, kw_only=True)
class NodesArgs:
    cluster: ClusterSettings
    labels: dict[str, str]
    protect: bool
    token: SecretStr
    operator: Operator
    k3s: str
    registry: Login | None
    addresses: Sequence[NodeAddress]
    pki: Pki
    api: pulumi.Output[Cluster]
    running: pulumi.Output[Mapping[str, Node]]
    """The cluster's nodes when this run began."""
    cloudflare_cidrs: pulumi.Input[Sequence[str]]


class Nodes(pulumi.ComponentResource):
    servers: Mapping[str, hcloud.Server]
    """Node name → its server."""
    ready: pulumi.Input[Sequence[pulumi.Resource]]
    """The servers. `up` has them when the new ones are nodes of the cluster."""

    def __init__(
        self, name: str, args: NodesArgs, opts: pulumi.ResourceOptions | None = None
    ) -> None:
        super().__init__("honeydue:hetzner:Nodes", name, None, opts)
        cluster, child = args.cluster, pulumi.ResourceOptions(parent=self)
        hetzner = Hetzner(args.token.get_secret_value())
        project: pulumi.Output[Any] = pulumi.Output.from_input(_project(args))
        network_args = NetworkArgs(cluster=cluster, labels=args.labels, protect=args.protect)
        network = Network(name, network_args, child)
        firewall_args = FirewallArgs(
            name=cluster.name,
            operator=args.operator,
            cloudflare_cidrs=args.cloudflare_cidrs,
            labels=args.labels,
        )
        firewall = Firewall(name, firewall_args, child)
        leaving = Leaving(cluster, hetzner, args.api, args.running)
        servers_args = ServersArgs(
            cluster=cluster,
            labels=args.labels,
            k3s=K3s.read(args.k3s),
            network=network,
            firewall_id=firewall.id,
            addresses=args.addresses,
            pki=args.pki,
            cluster_exists=project.apply(lambda found: join_cluster.cluster_exists(cluster, found)),
            managers=project.apply(lambda known: join_cluster.managers(cluster, known)),
            registry=args.registry,
            ssh_public_key=args.operator.ssh_public_key,
            protect=args.protect,
            # Not with `apply`: Pulumi would record everything that this waits for as a dependency
            # of each server.
            after=pulumi.Output.from_input(_prepare_cluster(args, project)),
            # `pulumi destroy` refuses a resource that has hooks.
            hooks=leaving.hooks() if args.protect else None,
        )
        self.servers = Servers(name, servers_args, child).by_name
        servers = [*self.servers.values()]
        if is_rollback():
            self.ready = []  # A server that is lost must not stop it.
            return  # Without new outputs, the state keeps `joined`.
        ids: pulumi.Output[Any] = pulumi.Output.all(
            **{name: server.id for name, server in self.servers.items()}
        )
        if pulumi.runtime.is_dry_run():
            self.ready, joined = servers, ids
            project.apply(lambda found: _preflight(args, hetzner, found))
        else:
            created = pulumi.Output.all(project, ids, args.api, args.pki.workers_key)
            joined = created.apply(lambda known: join_cluster.wait(hetzner, *known))
            self.ready = joined.apply(lambda _: servers)
        self.register_outputs({"joined": joined})


async def _project(args: NodesArgs) -> Project | None:
    """None when Hetzner does not answer and this run creates no server."""
    if is_rollback():
        return None
    token = args.token.get_secret_value()
    try:
        return await asyncio.to_thread(Project.read, Hetzner(token, optional=True), args.labels)
    except OpsError as error:
        if not await _new_servers(args.cluster):
            pulumi.log.warn(f"could not check the servers: {error.what}")
            return None
    return await asyncio.to_thread(Project.read, Hetzner(token), args.labels)


async def _new_servers(cluster: ClusterSettings) -> set[str]:
    """The names of the servers that this run creates."""
    known = {server["name"] for server in await state.of_type("server:Server")}
    return {node.name for node in cluster.nodes} - known


async def _preflight(args: NodesArgs, hetzner: Hetzner, project: Project | None) -> Any:
    if project:
        if not await args.pki.password.is_known():
            check_plan.refuse_new_keys(project, args.labels["stack"])
        check_plan.refuse_changed(args.cluster, project)
        await check_plan.describe_new(args.cluster, args.k3s, project, hetzner)


async def _prepare_cluster(args: NodesArgs, asked: pulumi.Output[Any]) -> list[pulumi.Resource]:
    """Checks the running cluster, and removes its lost nodes. The list is always empty:
    the servers depend on it only to wait until this has ended."""
    nodes = await args.running.future() or {}  # unknown in the first preview
    for node in nodes.values():
        if not node.ready:
            why = "If the worker's pod is there, no new worker starts before that node is back"
            pulumi.log.warn(f"{node.name} is not Ready. {why}\n  fix: ops status")
    if is_rollback():
        return []
    check_step([node.k3s for node in nodes.values() if node.k3s], K3s.read(args.k3s).version)
    project, api = await asked.future(), await args.api.future()
    if project and project.ours and api:
        join_cluster.refuse_to_drop(args.cluster, project.ours, nodes)
        lost = set() if pulumi.runtime.is_dry_run() else nodes.keys() - project.names
        if lost and not await _new_servers(args.cluster):  # It is only in the way of new nodes.
            lost -= {node.name for node in args.cluster.nodes}
        for name in sorted(lost):
            await asyncio.to_thread(join_cluster.remove_lost_node, api, name)
    return []
