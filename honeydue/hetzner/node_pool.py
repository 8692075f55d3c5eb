"""Everything that a node is at Hetzner, but its addresses: network, firewall, servers."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import pulumi
import pulumi_hcloud as hcloud

from honeydue.errors import OpsError
from honeydue.hetzner import joining, preflight
from honeydue.hetzner.addresses import NodeAddress
from honeydue.hetzner.client import Hetzner, Thing
from honeydue.hetzner.firewall import Firewall, FirewallArgs
from honeydue.hetzner.leaving import Leaving
from honeydue.hetzner.network import Network, NetworkArgs
from honeydue.hetzner.servers import Servers, ServersArgs
from honeydue.k3s.access import Access
from honeydue.k3s.pki import Pki
from honeydue.k3s.upgrade import K3s, check_step
from honeydue.settings import Settings


@dataclass(frozen=True, kw_only=True)
class NodesArgs:
    settings: Settings
    addresses: Sequence[NodeAddress]
    pki: Pki
    access: Access
    cidrs: pulumi.Input[Sequence[str]]
    """Cloudflare's own, which alone may speak http(s) to a node."""


class Nodes(pulumi.ComponentResource):
    servers: Mapping[str, hcloud.Server]
    """Node name → its server."""
    ready: pulumi.Input[Sequence[pulumi.Resource]]
    """The servers. `up` has them when the new ones are nodes of the cluster."""

    def __init__(
        self, name: str, args: NodesArgs, opts: pulumi.ResourceOptions | None = None
    ) -> None:
        super().__init__("honeydue:hetzner:Nodes", name, None, opts)
        settings, access = args.settings, args.access
        child = pulumi.ResourceOptions(parent=self)
        hetzner = Hetzner(settings.hcloud_token.get_secret_value(), tries=2)
        project: pulumi.Output[Any] = pulumi.Output.from_input(_project(hetzner))
        # Not with `apply`: Pulumi would record everything that this was computed from as a
        # dependency of each server.
        prepared: pulumi.Output[Any] = pulumi.Output.from_input(_prepare(settings, project, access))
        network = Network(
            name,
            NetworkArgs(cluster=settings.cluster, labels=settings.labels, protect=settings.protect),
            child,
        )
        firewall = Firewall(
            name,
            FirewallArgs(
                name=settings.cluster.name,
                operator=settings.operator,
                cloudflare_cidrs=args.cidrs,
                labels=settings.labels,
            ),
            child,
        )
        self.servers = Servers(
            name,
            ServersArgs(
                cluster=settings.cluster,
                labels=settings.labels,
                k3s=K3s.read(settings.k3s),
                network=network,
                firewall_id=firewall.id,
                addresses=args.addresses,
                pki=args.pki,
                cluster_exists=pulumi.Output.from_input(_cluster_exists(settings, prepared)),
                registry=settings.reader,
                ssh_public_key=settings.operator.ssh_public_key,
                protect=settings.protect,
                hooks=Leaving(settings, hetzner, access).hooks,
            ),
            child,
        ).by_name
        servers = [*self.servers.values()]
        if pulumi.runtime.is_dry_run():
            self.ready = servers
            project.apply(lambda found: preflight.check(settings, hetzner, found, args.pki))
        else:
            ids = [server.id for server in servers]
            created = pulumi.Output.all(access.cluster, args.pki.workers_key, *ids)
            joined: pulumi.Output[Any] = created.apply(
                lambda known: joining.wait(settings, hetzner, *known[:2])
            )
            self.ready = joined.apply(lambda _: servers)
        self.register_outputs({})


async def _prepare(
    settings: Settings, project: pulumi.Output[Any], access: Access
) -> Mapping[str, Thing] | None:
    """Checks the cluster, and removes its lost nodes, before any server is created.

    Returns this stack's servers by name, or None when Hetzner does not answer.
    """
    nodes = await access.nodes.future() or {}  # unknown in the first preview
    for node in nodes.values():
        if not node.ready:
            why = "If the worker's pod is there, no new worker starts before that node is back"
            pulumi.log.warn(f"{node.name} is not Ready. {why}\n  fix: python -m ops status")
    check_step([node.k3s for node in nodes.values() if node.k3s], K3s.read(settings.k3s).version)
    all_servers, cluster = await project.future(), await access.cluster.future()
    if all_servers is None:
        return None
    servers = preflight.ours(settings, all_servers)
    joining.refuse_to_drop(settings, servers, nodes)
    if servers and cluster and not pulumi.runtime.is_dry_run():
        for name in sorted(nodes.keys() - all_servers.keys()):
            await asyncio.to_thread(joining.remove_lost_node, cluster, name)
    return servers


async def _cluster_exists(settings: Settings, prepared: pulumi.Output[Any]) -> bool:
    """True also when Hetzner is silent: a node that waits is better than a second cluster."""
    servers = await prepared.future()
    return servers is None or joining.cluster_exists(servers, settings.cluster.founder.name)


async def _project(hetzner: Hetzner) -> Mapping[str, Thing] | None:
    """Hetzner's servers by name; None: it does not answer."""
    try:
        found = await asyncio.to_thread(hetzner.all, "servers")
    except OpsError as error:
        pulumi.log.warn(f"could not check the servers: {error}")
        return None
    return {server["name"]: server for server in found}
