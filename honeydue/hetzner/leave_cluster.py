"""A node that was removed from honeydue:cluster.nodes leaves before Pulumi deletes its server.

    its DNS records are deleted → its pods start on other nodes → it leaves etcd
    → its server and its addresses lose their protection, and are deleted

Pulumi keeps this order, since the records depend on the server. What comes between is a hook.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

import pulumi

from honeydue.clients.cluster import Cluster, Node, quorum_problem
from honeydue.clients.hetzner import Hetzner
from honeydue.clients.pulumi_internals import peek
from honeydue.config.cluster import ClusterSettings
from honeydue.errors import NodeError


class NodeRemoval:
    """`running`: the cluster's nodes when this run began."""

    def __init__(
        self,
        cluster: ClusterSettings,
        hetzner: Hetzner,
        api: pulumi.Output[Cluster],
        running: pulumi.Output[Mapping[str, Node]],
    ) -> None:
        self._cluster = cluster
        self._hetzner = hetzner
        self._api = api
        self._running = running
        self._one_at_a_time = asyncio.Lock()
        self._gone: set[str] = set()

    def hooks(self) -> pulumi.ResourceHookBinding:
        """The hooks of each server."""
        options = pulumi.ResourceHookOptions(on_dry_run=True)
        hook = pulumi.ResourceHook("leave", self._leave, options)
        return pulumi.ResourceHookBinding(before_delete=[hook])

    async def _leave(self, server: pulumi.ResourceHookArgs) -> None:
        name = server.name
        if name in [node.name for node in self._cluster.nodes]:
            raise NodeError(
                f"the settings have {name}, so nothing may delete or replace its server\n  fix: to "
                "delete everything: docs/book/02-nodes-and-network.md#delete-everything"
            )
        async with self._one_at_a_time:
            if pulumi.runtime.is_dry_run():
                self._refuse(name, await peek(self._running) or {})
            else:
                cluster = await peek(self._api)
                assert cluster  # `up` knows its own keys and addresses
                await asyncio.to_thread(self._drain_and_remove, name, cluster)
            self._gone.add(name)

    def _refuse(self, name: str, nodes: Mapping[str, Node]) -> None:
        """Checks etcd's majority in a preview. New managers count, because they join first."""
        new = {
            node.name: Node(node.name, manager=True, ready=True, problem="")
            for node in self._cluster.managers
        }
        then = {other: node for other, node in {**new, **nodes}.items() if other not in self._gone}
        if why := quorum_problem(then, name, leaves=True):
            raise NodeError(f"{name} cannot leave: {why}\n  fix: ops status")

    def _drain_and_remove(self, name: str, cluster: Cluster) -> None:
        def say(line: str) -> None:
            pulumi.log.info(f"{name} leaves: {line}", ephemeral=True)

        cluster.require_quorum_without(name, say, leaves=True)
        if name in (nodes := cluster.nodes()):
            if nodes[name].ready:
                cluster.drain(name, say)
            cluster.remove(name, say)
        if server := self._hetzner.server(name):
            # Do this immediately: K3s restarts after five seconds and would rejoin as a new member.
            self._hetzner.power(server, "poweroff")
            self._hetzner.protect(server, on=False)
        for family in ("ipv4", "ipv6"):
            if address := self._hetzner.primary_ip(f"{name}-{family}"):
                self._hetzner.protect(address, on=False)
