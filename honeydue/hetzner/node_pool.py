"""Everything that a node is at Hetzner, but its addresses: network, firewall, servers."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import pulumi
import pulumi_hcloud as hcloud
from pydantic import SecretStr

from honeydue.config.settings import ClusterSettings, Operator
from honeydue.errors import OpsError
from honeydue.hetzner import joining, preflight
from honeydue.hetzner.addresses import NodeAddress
from honeydue.hetzner.client import Hetzner
from honeydue.hetzner.firewall import Firewall, FirewallArgs
from honeydue.hetzner.leaving import Leaving
from honeydue.hetzner.network import Network, NetworkArgs
from honeydue.hetzner.preflight import Project
from honeydue.hetzner.servers import Servers, ServersArgs
from honeydue.k3s.cluster import Cluster, Node
from honeydue.k3s.pki import Pki
from honeydue.k3s.upgrade import K3s, check_step
from honeydue.registry import Login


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
        hetzner = Hetzner(args.token.get_secret_value(), tries=2)
        project: pulumi.Output[Any] = pulumi.Output.from_input(_project(hetzner, args.labels))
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
            cluster_exists=project.apply(lambda found: joining.cluster_exists(cluster, found)),
            managers=project.apply(lambda known: joining.managers(cluster, known)),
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
        if pulumi.runtime.is_dry_run():
            self.ready = servers
            project.apply(lambda found: _preflight(args, hetzner, found))
        else:
            ids = [server.id for server in servers]
            created = pulumi.Output.all(args.api, args.pki.workers_key, *ids)
            joined: pulumi.Output[Any] = created.apply(
                lambda known: joining.wait(cluster, hetzner, *known[:2])
            )
            self.ready = joined.apply(lambda _: servers)
        self.register_outputs({})


async def _project(hetzner: Hetzner, labels: Mapping[str, str]) -> Project | None:
    """None when Hetzner does not answer."""
    try:
        return await asyncio.to_thread(Project.read, hetzner, labels)
    except OpsError as error:
        pulumi.log.warn(f"could not check the servers: {error}")
        return None


async def _preflight(args: NodesArgs, hetzner: Hetzner, project: Project | None) -> Any:
    if project:
        if not await args.pki.password.is_known():
            preflight.refuse_new_keys(project, args.labels["stack"])
        preflight.refuse_changed(args.cluster, project)
        await preflight.describe_new(args.cluster, args.k3s, project, hetzner)


async def _prepare_cluster(args: NodesArgs, asked: pulumi.Output[Any]) -> list[pulumi.Resource]:
    """Checks the running cluster, and removes its lost nodes. The list is always empty:
    the servers depend on it only to wait until this has ended."""
    nodes = await args.running.future() or {}  # unknown in the first preview
    for node in nodes.values():
        if not node.ready:
            why = "If the worker's pod is there, no new worker starts before that node is back"
            pulumi.log.warn(f"{node.name} is not Ready. {why}\n  fix: python -m ops status")
    check_step([node.k3s for node in nodes.values() if node.k3s], K3s.read(args.k3s).version)
    project, api = await asked.future(), await args.api.future()
    if project and project.ours and api:
        joining.refuse_to_drop(args.cluster, project.ours, nodes)
        if not pulumi.runtime.is_dry_run():
            for name in sorted(nodes.keys() - project.names):
                await asyncio.to_thread(joining.remove_lost_node, api, name)
    return []
