"""Warns when a node's disk or memory, Redis or etcd is nearly full.

Each kubelet knows it (/stats/summary, k8s.io/kubelet v0.34, pkg/apis/stats/v1alpha1/types.go), and
etcd's size is in the API server's /metrics.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator
from typing import Any, Final

from honeydue.application.redis_manifests import REDIS
from honeydue.k3s.cluster import Cluster, Node
from honeydue.kubernetes.client import dig
from ops.cluster.diagnosis import Finding

# Where a node ends pods: `eviction-hard` in honeydue/k3s/cloud_init.py.
DISK: Final = 0.85
FREE_MEMORY: Final = 256 * 2**20
ETCD: Final = 2 * 2**30  # etcd's --quota-backend-bytes, which K3s does not change
_SIZE: Final = re.compile(r"^apiserver_storage_size_bytes\{.*\} (\S+)$", re.MULTILINE)


def check(cluster: Cluster, nodes: Iterable[Node]) -> Iterator[Finding]:
    for node in [each.name for each in nodes if not each.problem]:
        summary = cluster.text(f"/api/v1/nodes/{node}/proxy/stats/summary")
        yield from _node(node, json.loads(summary or "{}"))
    if size := _SIZE.search(cluster.text("/metrics")):
        cause = f"at {ETCD / 1e9:.1f} GB the cluster refuses every change"
        fix = "ops nodes restart"
        yield from _warning("etcd", float(size[1]), ETCD, cause, fix, early=0.5)


def _node(name: str, summary: Any) -> Iterator[Finding]:
    free, size = (dig(summary, "node", "fs", f"{each}Bytes") for each in ("available", "capacity"))
    if size:
        cause = "when it is full, Kubernetes deletes images and ends pods there"
        fix = f"ops nodes replace {name}"
        yield from _warning(f"{name}'s disk", size - free, DISK * size, cause, fix)
    used, free = _memory(dig(summary, "node"))
    cause = "when it is full, Kubernetes ends pods there"
    fix = "add a node: docs/book/02-nodes-and-network.md#more-room"
    yield from _warning(f"{name}'s memory", used, used + free - FREE_MEMORY, cause, fix)
    for pod in dig(summary, "pods") or ():
        for container in pod.get("containers") or ():
            if container["name"] == REDIS.name:
                used, _ = _memory(container)
                cause = "when it is full, it refuses every write, new tasks too"
                fix = "raise its data_mib in honeydue/application/redis_manifests.py"
                yield from _warning("Redis", used, REDIS.data_mib * 2**20, cause, fix)


def _memory(of: Any) -> tuple[int, int]:
    """Used and free bytes."""
    used, free = (dig(of, "memory", f"{each}Bytes") for each in ("workingSet", "available"))
    return used or 0, free or 0


def _warning(
    about: str, used: float, limit: float, cause: str, fix: str, *, early: float = 0.9
) -> Iterator[Finding]:
    """Warns when the share `early` of the limit is used."""
    if used >= early * limit > 0:
        yield Finding(about, f"{used / limit:.0%} full", "", cause, fix, grave=False)
