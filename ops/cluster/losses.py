"""Finds the lost servers. `status`, `rebuild`, `repair` and `nodes` all ask here."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from honeydue.errors import OpsError
from ops.pulumi.settings import PartialSettings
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

    @staticmethod
    def of(stack: Stack) -> Losses:
        """Raises OpsError when Hetzner does not tell."""
        hetzner = PartialSettings(stack).hetzner(optional=True)
        project = {server["name"]: server for server in hetzner.all("servers")}
        labels = {"cluster": stack.cluster, "stack": stack.name}.items()
        servers = sorted(name for name in project if labels <= project[name]["labels"].items())
        if not stack.outputs():
            keys = any(entry["type"].startswith(KEYS) for entry in stack.export()["resources"])
            return Losses(servers, keys_missing=not keys)
        cluster = stack.connect()
        managers, nodes = cluster.servers.keys(), stack.outputs()["nodes"]
        lost = [name for name in nodes if name not in project]
        gone = {name: url for name, url in cluster.servers.items() if name in lost}
        if alive := [name for name in gone if cluster.ask_one(gone[name], "/readyz").ok]:
            raise OpsError(
                f"{alive[0]} answers, but Hetzner shows no server with that name: it was "
                "renamed, or the token is for another project",
                "give it its name again, or: pulumi config set --secret honeydue:hcloudToken",
            )
        off = [name for name in servers if name in nodes and project[name]["status"] == "off"]
        return Losses(servers, lost, off, majority_lost=2 * len(managers - lost) <= len(managers))

    @property
    def cluster_lost(self) -> bool:
        return self.majority_lost or bool(self.keys_missing and self.servers)

    def __str__(self) -> str:
        if self.keys_missing:
            return (
                f"Hetzner has {', '.join(self.servers) or 'no server'}, and this state has no keys"
            )
        parts = [f"{name} is switched off" for name in self.off]
        if self.lost:
            parts.append(f"Hetzner has no server {', '.join(self.lost)} any more")
        if self.majority_lost and self.servers:
            parts.append("the cluster cannot go on without a majority of its managers")
        return "; ".join(parts) or "no server is lost"
