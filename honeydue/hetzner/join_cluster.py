"""A new server becomes a node: what `up` does before it creates one, and what it waits for then."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping, Sequence
from datetime import UTC, datetime
from ipaddress import IPv4Address
from typing import Final

import pulumi
from hcloud.servers import Server

from honeydue.clients import state
from honeydue.clients.cluster import WHERE_TO_LOOK, Cluster, Node
from honeydue.clients.hetzner import CONSOLE, Hetzner, is_protected
from honeydue.clients.objects import filled
from honeydue.clients.pulumi_internals import peek
from honeydue.clients.waiting import Report, wait_until
from honeydue.config.cluster import ClusterSettings
from honeydue.config.mode import is_rebuild, is_rollback
from honeydue.config.versions import NODE_IMAGE
from honeydue.errors import NodeError, OpsError
from honeydue.hetzner import outage
from honeydue.hetzner.check_plan import Project, new_servers
from honeydue.k3s.releases import K3s, check_step

BOOT_SECONDS: Final = 1800
"""A new node takes two to four minutes."""
NODE_MONITOR_SECONDS: Final = 90
"""A cluster calls a node Ready for 40 seconds after its server is lost."""
TRAEFIK_SECONDS: Final = 120
"""A new node pulls its image. If it does not start, `up` goes on: it may repair it."""


def cluster_exists(cluster: ClusterSettings, project: Project | None) -> bool:
    """True when a new first manager has a cluster to join. True also when Hetzner is silent:
    such a run creates no server."""
    if outage.is_discarded(state.resources()):
        return False
    if project is None:
        return True
    return bool(project.managers.keys() - {cluster.bootstrap_node.name})


def managers(cluster: ClusterSettings, project: Project | None) -> dict[str, IPv4Address]:
    """Name → private address of each manager that a new node may join. Those that leave in this
    run count too: they may be the only ones that know the cluster."""
    wanted = {node.name: cluster.private_ip(node) for node in cluster.managers}
    running = {
        name: IPv4Address(network.ip)
        for name, server in (project.managers if project else {}).items()
        for network in filled(server.private_net)
    }
    return wanted | running


async def check_cluster_and_remove_lost_nodes(
    cluster: ClusterSettings,
    k3s: str,
    running: pulumi.Output[Mapping[str, Node]],
    client: pulumi.Output[Cluster],
    at_hetzner: pulumi.Output[Project | None],
) -> None:
    """Make the running cluster ready for new servers. Raises NodeError."""
    nodes = await peek(running) or {}  # unknown in the first preview
    _warn_of_unready_nodes(nodes)
    if is_rollback() or outage.is_discarded(state.resources()):
        return
    check_step([node.k3s for node in nodes.values() if node.k3s], K3s.read(k3s).version)
    project = await peek(at_hetzner)
    api = await peek(client)
    if project and project.ours and api:
        refuse_undrained_deletion(cluster, project.ours, nodes)
        for name in _nodes_to_remove(cluster, nodes.keys() - project.names):
            await asyncio.to_thread(remove_lost_node, api, name, _say)


def _warn_of_unready_nodes(nodes: Mapping[str, Node]) -> None:
    for node in nodes.values():
        if not node.ready:
            why = "If the worker's pod is there, no new worker starts before that node is back"
            pulumi.log.warn(f"{node.name} is not Ready. {why}\n  fix: ops status")


def _nodes_to_remove(cluster: ClusterSettings, lost: set[str]) -> list[str]:
    """A lost node that the settings still have is only in the way of new nodes."""
    if pulumi.runtime.is_dry_run():
        return []
    if lost and not new_servers(cluster):
        return sorted(lost - {node.name for node in cluster.nodes})
    return sorted(lost)


def remove_lost_node(api: Cluster, name: str, report: Report) -> None:
    """K3s refuses a new node as long as etcd has a member with its name."""

    def still_ready() -> list[str]:
        node = api.nodes().get(name)
        return [f"{name} has no server, and is Ready"] if node and node.ready else []

    if wait_until(still_ready, NODE_MONITOR_SECONDS, report):
        return  # its server lives, and has another name at Hetzner
    report(f"{name} has no server any more, and is removed from the cluster")
    api.remove(name, report)


def _say(line: str) -> None:
    pulumi.log.info(line, ephemeral=True)


def refuse_undrained_deletion(
    cluster: ClusterSettings, servers: Mapping[str, Server], nodes: Mapping[str, Node]
) -> None:
    """Only a server that was protected has the hook by which its node leaves the cluster.
    `nodes` is empty when the cluster does not answer. Then every server counts as a node."""
    stay = [node.name for node in cluster.nodes]
    for name, server in servers.items():
        is_node = name in nodes or not nodes
        if name not in stay and is_node and not is_protected(server):
            raise NodeError(
                f"{name} was removed from honeydue:cluster.nodes, and would be deleted before it "
                "has left the cluster, because honeydue:protect is false\n"
                "  fix: add its entry again. Then: pulumi config set honeydue:protect true; "
                "pulumi up. Then remove the entry"
            )


async def wait(
    hetzner: Hetzner,
    project: Project | None,
    ids: Mapping[str, str],
    api: Cluster,
    agent_key: str,
) -> Mapping[str, str]:
    """Returns `ids` (node → its server's id) when each new server is a node that users can be sent
    to. A node that has joined once, or is old, stops no `up`, even when it is unhealthy.

    `project`: as it was when this run began.
    """
    joined = outage.joined_servers(state.resources()).values()
    names = [name for name in ids if ids[name] not in joined]
    if names and is_rebuild():  # It is about to send users to them, whatever their age.
        await asyncio.to_thread(_wait, api, names, BOOT_SECONDS, agent_key)
    elif project and not all(_is_old(project, name) for name in names):
        await _wait_for_new(hetzner, names, api, agent_key)
    return ids


async def _wait_for_new(
    hetzner: Hetzner, names: Sequence[str], api: Cluster, agent_key: str
) -> None:
    servers = await asyncio.to_thread(hetzner.servers)
    ages = {name: _age(server) for name, server in servers.items()}
    if new := {name: ages[name] for name in names if ages.get(name, BOOT_SECONDS) < BOOT_SECONDS}:
        left = BOOT_SECONDS - min(new.values())
        await asyncio.to_thread(_wait, api, [*new], left, agent_key)


async def reinstall(
    hetzner: Hetzner,
    user_data: Mapping[str, str],
    ids: Mapping[str, str],
    api: Cluster,
    agent_key: str,
) -> Mapping[str, str]:
    """Reinstall the servers of a discarded cluster, and wait for every node."""

    def reinstall_one(name: str) -> None:
        _say(f"reinstalling {name}")
        server = hetzner.server_by_id(int(ids[name]))
        hetzner.protect(server, on=False)
        hetzner.reinstall(server, NODE_IMAGE, user_data[name])
        hetzner.protect(hetzner.server_by_id(int(ids[name])), on=is_protected(server))

    old = ids.keys() & {server["name"] for server in state.of_type("server:Server")}
    await asyncio.to_thread(power_off, hetzner, old, _say)
    await asyncio.gather(*(asyncio.to_thread(reinstall_one, name) for name in old))
    await asyncio.to_thread(_wait, api, [*ids], BOOT_SECONDS, agent_key)
    return ids


def power_off(hetzner: Hetzner, names: Collection[str], report: Report) -> None:
    """Power off these servers, so that no old node meets the new cluster. Raises NodeError."""
    for name, server in hetzner.servers().items():
        if name in names and server.status != Server.STATUS_OFF:
            try:
                hetzner.power(server, "poweroff")
            except OpsError as error:
                fix = f"if its host is down, delete {name} at {CONSOLE}; then: ops rebuild"
                raise NodeError(error.what, fix) from None
            report(f"{name} is powered off.")


def _is_old(project: Project, name: str) -> bool:
    return name in project.ours and _age(project.ours[name]) >= BOOT_SECONDS


def _age(server: Server) -> float:
    """In seconds."""
    return (datetime.now(UTC) - filled(server.created)).total_seconds()


def _wait(api: Cluster, new: Sequence[str], seconds: float, agent_key: str) -> None:
    def problems() -> list[str]:
        api.create_bootstrap_token(agent_key)
        return api.join_problems(new)

    def pods() -> list[str]:
        return [pod for name in new for pod in api.unready_pods(name)]

    if left := wait_until(problems, seconds, _say):
        raise NodeError(
            f"the cluster is not up. {'; '.join(left)}\n  fix: {WHERE_TO_LOOK}. Rerun the command "
            "to resume. If one server never joins, delete it there, then: ops rebuild\n"
            "       If this cluster has never been up: ops rebuild --new-keys"
        )
    wait_until(pods, TRAEFIK_SECONDS, _say)
