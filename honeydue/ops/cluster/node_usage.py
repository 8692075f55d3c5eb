"""Reads how much of a node's memory and disk is in use, for `ops status` and `ops nodes`.

The figures come from the kubelet's /stats/summary (k8s.io/kubelet v0.34,
pkg/apis/stats/v1alpha1/types.go).
"""

import json
from typing import NamedTuple

from honeydue.clients.kubernetes.cluster import Cluster


class Usage(NamedTuple):
    """An amount in bytes. Both figures are 0 if the kubelet has not reported them."""

    used: float = 0
    total: float = 0


class NodeUsage(NamedTuple):
    memory: Usage = Usage()
    disk: Usage = Usage()


def read_node_usage(cluster: Cluster, name: str) -> NodeUsage:
    """Query the node's kubelet. If that fails, all figures are 0."""
    summary = cluster.text(f"/api/v1/nodes/{name}/proxy/stats/summary")
    node = json.loads(summary or "{}").get("node", {})
    memory, disk = node.get("memory", {}), node.get("fs", {})
    working_set, size = memory.get("workingSetBytes", 0), disk.get("capacityBytes", 0)
    return NodeUsage(
        memory=Usage(working_set, working_set + memory.get("availableBytes", 0)),
        disk=Usage(size - disk.get("availableBytes", 0), size),
    )
