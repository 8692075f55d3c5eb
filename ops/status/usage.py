"""Warns when a node's disk or memory, Redis or etcd is nearly full, or Redis has lost writes.

Each kubelet knows it (/stats/summary, k8s.io/kubelet v0.34, pkg/apis/stats/v1alpha1/types.go), and
etcd's size is in the API server's /metrics.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from honeydue.application.redis_manifests import REDIS
from honeydue.clients.cluster import Cluster, Node
from honeydue.clients.diagnosis import Finding, is_ours, moment
from honeydue.clients.durations import ago
from honeydue.clients.jobs import label_of
from honeydue.clients.kubernetes import NAME, NAMESPACE, Object, dig, name_of
from honeydue.clients.log_lines import sanitize

# Where a node evicts pods: `eviction-hard` in honeydue/k3s/cloud_init.py.
DISK: Final = 0.85
FREE_MEMORY: Final = 256 * 2**20
ETCD: Final = 2 * 2**30  # etcd's --quota-backend-bytes, which K3s does not change
_SIZE: Final = re.compile(r"^apiserver_storage_size_bytes\{.*\} (\S+)$", re.MULTILINE)


def check(
    cluster: Cluster, nodes: Iterable[Node], *, redis_evicts: bool = False
) -> Iterator[Finding]:
    """`redis_evicts`: then it is meant to be full."""
    for node in [node.name for node in nodes if not node.problem]:
        summary = cluster.text(f"/api/v1/nodes/{node}/proxy/stats/summary")
        findings = _node(node, json.loads(summary or "{}"))
        yield from (finding for finding in findings if finding.about != "Redis" or not redis_evicts)
    if size := _SIZE.search(cluster.text("/metrics")):
        cause = f"at {ETCD / 1e9:.1f} GB the cluster refuses every change"
        fix = "ops nodes restart"
        yield from _warning("etcd", float(size[1]), ETCD, cause, fix, early=0.5)


def _node(name: str, summary: Any) -> Iterator[Finding]:
    free, size = (
        dig(summary, "node", "fs", f"{field}Bytes") for field in ("available", "capacity")
    )
    if size:
        cause = "when it is full, Kubernetes deletes images and evicts pods there"
        fix = f"ops nodes replace {name}"
        yield from _warning(f"{name}'s disk", size - free, DISK * size, cause, fix)
    used, free = _memory(dig(summary, "node"))
    cause = "when it is full, Kubernetes evicts pods there"
    fix = "add a node: docs/book/02-nodes-and-network.md#more-room"
    yield from _warning(f"{name}'s memory", used, used + free - FREE_MEMORY, cause, fix)
    for pod in dig(summary, "pods") or ():
        for container in pod.get("containers") or ():
            if container["name"] == REDIS.name:
                used, free = _memory(container)
                cause = "when it is full, it refuses every write, new tasks too"
                fix = "raise honeydue:redis.memory, then: pulumi up"
                yield from _warning("Redis", used, (used + free) / REDIS.overhead, cause, fix)


def lost_keys(cluster: Cluster, pods: Iterable[Object]) -> Iterator[Finding]:
    """For a day after a start at which redis.sh has repaired its file, or has found none."""
    fix = "nothing brings those writes back; look for tasks that are missing"
    for pod in pods:
        state = dig(pod, "status", "containerStatuses", 0, "state")
        started = moment(dig(state, "running", "startedAt"))
        is_redis = is_ours(pod) and dig(pod, "metadata", "labels", NAME) == REDIS.name
        if is_redis and started and datetime.now(UTC) - started < timedelta(days=1):
            log = cluster.log(name_of(pod), limitBytes=200_000)
            for line in re.findall(r"(?m)^damaged file: (.*)", log):
                cause = f"at its start {ago(started)}, {line}. A power cut does that"
                yield Finding("Redis", "damaged file", "", cause, fix, critical=False)
            empty = re.search(r"(?m)^empty start: (.*)", log)
            if empty and not _is_the_first_pod(cluster, pod):
                cause = f"at its start {ago(started)}, {empty[1]}. Tasks and sessions are gone"
                yield Finding("Redis", "started empty", "", cause, fix, critical=False)


def _is_the_first_pod(cluster: Cluster, pod: Object) -> bool:
    """The program creates the Service when the first pod is ready."""
    service = cluster.find("Service", REDIS.name)
    created = ("metadata", "creationTimestamp")
    return not service or dig(pod, *created) <= dig(service, *created)


def _memory(of: Any) -> tuple[int, int]:
    """Used and free bytes."""
    used, free = (dig(of, "memory", f"{field}Bytes") for field in ("workingSet", "available"))
    return used or 0, free or 0


def _warning(
    about: str, used: float, limit: float, cause: str, fix: str, *, early: float = 0.9
) -> Iterator[Finding]:
    """Warns when the share `early` of the limit is used."""
    if used >= early * limit > 0:
        yield Finding(about, f"{used / limit:.0%} full", "", cause, fix, critical=False)


def evictions(pods: Iterable[Object]) -> Iterator[Finding]:
    """Report the pods that their node has killed. A new pod hides that from every other check."""
    for pod in filter(is_ours, pods):
        if dig(pod, "status", "reason") == "Evicted":
            cause = sanitize(dig(pod, "status", "message") or "its node has killed it")
            fix = (
                f"raise its disk or memory, then: kubectl -n {NAMESPACE} delete pod {name_of(pod)}"
            )
            yield Finding(label_of(pod), "a pod was evicted", "", cause, fix, critical=False)
