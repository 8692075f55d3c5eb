"""Uses Pulumi's state to detect lost servers and an unfinished `ops rebuild`.

Only `ops rebuild` replaces a lost server. Every other run works around it, so that the operator can
deploy a fix while servers are sold out.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Any, Final

import pulumi

from honeydue import health, suggest
from honeydue.clients.cloudflare import Cloudflare, is_parked, node_of_record
from honeydue.clients.kubernetes.cluster import Cluster
from honeydue.clients.pulumi import state
from honeydue.config.models.cluster import ClusterSettings
from honeydue.config.models.settings import Settings
from honeydue.config.operation import is_rebuild, is_rollback
from honeydue.errors import NodeError, OpsError

NODES: Final = "honeydue:hetzner:Nodes"
DISCARDED: Final = "discarded"
"""The name of the Nodes component's output that marks an unfinished rebuild of the whole cluster.

`ops rebuild` sets the output before it powers the old cluster off. The Pulumi program removes the
output when every node has joined the new cluster.
"""


def is_rebuild_unfinished(resources: Iterable[state.Entry]) -> bool:
    """Return True if Pulumi's state shows that `ops rebuild` is still replacing the cluster.

    The existing servers may then hold the old cluster's data, so each must be reinstalled before it
    is started again.
    """
    return bool(_outputs(resources).get(DISCARDED))


def joined_servers(resources: Iterable[state.Entry]) -> dict[str, str]:
    """Return the server id of each node that has joined the cluster in an earlier Pulumi run."""
    joined = _outputs(resources).get("joined")
    # After `--continue-on-error`, Pulumi's state can hold a placeholder for "unknown" here.
    return joined if isinstance(joined, dict) else {}


def is_creation_unfinished() -> bool:
    """Return True if the first `pulumi up` stopped before its nodes had joined the cluster.

    The state then has the cluster's keys, unlike a lost one, but nothing that follows the servers.
    """
    is_used = joined_servers(state.resources()) or state.objects() or state.of_type(":DnsRecord")
    return bool(state.of_type(":PrivateKey")) and not is_used


def _outputs(resources: Iterable[state.Entry]) -> dict[str, Any]:
    return next((entry.get("outputs") or {} for entry in resources if entry["type"] == NODES), {})


def skipped_servers(cluster: ClusterSettings) -> dict[str, str]:
    """Return the nodes whose server is gone and will not be recreated by this Pulumi run.

    The result maps node names to their former server IDs. Only `ops rebuild` recreates servers.
    """
    if is_rebuild():
        return {}
    joined = joined_servers(state.resources())
    return {name: joined[name] for name in sorted(_without_server(cluster) & joined.keys())}


def _without_server(cluster: ClusterSettings) -> set[str]:
    existing = {server["name"] for server in state.of_type("server:Server")}
    return {node.name for node in cluster.nodes} - existing


def require_usable_cluster(cluster: ClusterSettings) -> None:
    """Warn about nodes whose server is gone, and raise NodeError if `ops rebuild` is required.

    It is required if most control plane nodes are gone, or if an earlier rebuild is unfinished.
    """
    if is_rebuild_unfinished(state.resources()) and not is_rebuild():
        raise NodeError("a rebuild of the cluster is unfinished", suggest.ops("rebuild"))
    lost = skipped_servers(cluster)
    if 2 * sum(node.name in lost for node in cluster.managers) > len(cluster.managers):
        raise NodeError(
            f"etcd has lost its quorum, because these servers no longer exist: {', '.join(lost)}",
            suggest.ops("rebuild"),
        )
    for name in lost:
        fix = suggest.ops("rebuild")
        pulumi.log.warn(
            f"{name} has no server at Hetzner, so this run will skip that node\n  fix: {fix}"
        )


def nodes_out_of_dns(settings: Settings, readiness: Mapping[str, bool] | None) -> set[str]:
    """Return the dead nodes, to which DNS must not send traffic. They are never all nodes.

    `readiness` is None if the cluster is unreachable. A timeout keeps a node out of DNS, but only
    `ops rebuild` takes one out for that reason.
    """
    cluster = settings.cluster
    gone = set(skipped_servers(cluster))
    kubeconfig = state.outputs().get("adminKubeconfig")
    if is_rebuild_unfinished(state.resources()) or not kubeconfig:  # Every node is new.
        return gone
    names = {node.name for node in cluster.nodes}
    parked = {node_of_record(record) for record in state.of_type(":DnsRecord") if is_parked(record)}
    # This run waits for new servers before it updates DNS. Only a rebuild waits for a replacement.
    booting = not_joined() if is_rebuild() else not_joined() - parked
    existing = names - _without_server(cluster) - booting

    if readiness is None or is_rollback():
        down = gone | (parked & existing)
    else:
        ready = {name for name in existing if readiness.get(name)}
        unreachable = Cluster(kubeconfig).unreachable_managers(ready) if parked & ready else set()
        down = set(
            health.dead_nodes(
                existing | gone, readiness, gone=gone, unreachable=unreachable & parked
            )
        )
        if down - parked - gone and not _is_any_in_dns(settings, names - down):
            down &= parked | gone
    return down if names - down else set()


def _is_any_in_dns(settings: Settings, nodes: Collection[str]) -> bool:
    """Query Cloudflare, because the state misses renames in its dashboard. False if it is down."""
    token = settings.cloudflare_token.get_secret_value()
    cloudflare = Cloudflare(token, settings.dns.zone_id, optional=True)
    try:
        records = cloudflare.records_of_stack(settings.stack)
    except OpsError:
        return False
    return any(node_of_record(record) in nodes and not is_parked(record) for record in records)


def not_joined() -> set[str]:
    """Return the names of the servers in Pulumi's state that have not joined the cluster."""
    joined = joined_servers(state.resources()).values()
    servers = (entry for entry in state.resources() if entry["type"].endswith("server:Server"))
    return {server["outputs"]["name"] for server in servers if server["id"] not in joined}
