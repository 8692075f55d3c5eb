"""Finds the lost servers. `status`, `rebuild`, `repair` and `nodes` all ask here."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from hcloud.servers import Server

from honeydue.clients.cluster import Cluster
from honeydue.clients.objects import filled
from honeydue.clients.state import Entry
from honeydue.errors import OpsError
from honeydue.hetzner import outage
from ops.pulumi.stack import Stack

KEYS: Final = ("tls:", "random:")
"""The prefixes of the resource types of the cluster's keys."""


@dataclass(frozen=True)
class Losses:
    """What Hetzner lacks of the nodes in Pulumi's state."""

    servers: Sequence[str] = ()
    """This stack's servers that Hetzner has."""
    lost: Sequence[str] = ()
    off: Sequence[str] = ()
    majority_lost: bool = False
    """etcd cannot go on with the managers that are left."""
    keys_missing: bool = False
    """Pulumi's state has no keys of a cluster: it is new, lost, or another one."""
    discarded: bool = False
    """A full rebuild has begun, and its nodes have not all joined."""

    @staticmethod
    def of(stack: Stack) -> Losses:
        """Raises OpsError when Hetzner does not tell."""
        hetzner = stack.settings.hetzner(optional=True)
        project = hetzner.servers()
        servers = _own_servers(stack, project)
        resources = stack.backend.state()["resources"]
        if not stack.outputs() or outage.is_discarded(resources):
            return _of_unfinished_cluster(resources, servers)
        cluster = stack.connect()
        managers = cluster.servers.keys()
        nodes = stack.outputs()["nodes"]
        lost = [name for name in nodes if name not in project]
        _require_silence(cluster, lost)
        off = [name for name in servers if name in nodes and project[name].status == "off"]
        return Losses(servers, lost, off, majority_lost=2 * len(managers - lost) <= len(managers))

    @property
    def cluster_lost(self) -> bool:
        return self.discarded or self.majority_lost or bool(self.keys_missing and self.servers)

    def __str__(self) -> str:
        if self.keys_missing:
            return (
                f"Hetzner has {', '.join(self.servers) or 'no server'}, and this state has no keys"
            )
        if self.discarded:
            return "a rebuild of the cluster is unfinished"
        parts = [f"{name} is switched off" for name in self.off]
        if self.lost:
            parts.append(f"Hetzner has no server {', '.join(self.lost)} any more")
        if self.majority_lost and self.servers:
            parts.append("the cluster cannot go on without a majority of its managers")
        return "; ".join(parts) or "no server is lost"


def _of_unfinished_cluster(resources: Sequence[Entry], servers: Sequence[str]) -> Losses:
    """Without outputs nothing can connect to the cluster, so any lost server loses all of it."""
    lost = sorted(outage.joined_servers(resources).keys() - {*servers})
    return Losses(
        servers,
        lost,
        majority_lost=bool(lost),
        keys_missing=not any(entry["type"].startswith(KEYS) for entry in resources),
        discarded=outage.is_discarded(resources),
    )


def _own_servers(stack: Stack, project: Mapping[str, Server]) -> list[str]:
    labels = {"cluster": stack.settings.cluster_name, "stack": stack.name}.items()
    return sorted(name for name in project if labels <= filled(project[name].labels).items())


def _require_silence(cluster: Cluster, lost: Sequence[str]) -> None:
    for name, url in cluster.servers.items():
        if name in lost and cluster.try_server(url, "/readyz").ok:
            raise OpsError(
                f"{name} answers, but Hetzner shows no server with that name: it was renamed, or "
                "the token is for another project",
                "give it its name again, or: pulumi config set --secret honeydue:hcloudToken",
            )
