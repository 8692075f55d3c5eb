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

from lightkube.resources.core_v1 import Pod, Service

from honeydue import commands, health
from honeydue.application.redis_manifests import REDIS
from honeydue.clients.cluster import Cluster, Node
from honeydue.clients.diagnosis import Finding
from honeydue.clients.durations import ago
from honeydue.clients.kubernetes import NAMESPACE
from honeydue.clients.log_lines import sanitize
from honeydue.clients.objects import (
    created,
    is_ours,
    is_terminating,
    is_true,
    label,
    main_state,
    name_of,
    status_of,
)
from ops.cluster.kubectl import kubectl

# Where a node evicts pods: `eviction-hard` in honeydue/k3s/cloud_init.py.
DISK: Final = 0.85
FREE_MEMORY: Final = 256 * 2**20
ETCD: Final = 2 * 2**30  # etcd's --quota-backend-bytes, which K3s does not change
_SIZE: Final = re.compile(r"^apiserver_storage_size_bytes\{.*\} (\S+)$", re.MULTILINE)


def check(cluster: Cluster, nodes: Iterable[Node]) -> Iterator[Finding]:
    for node in [node.name for node in nodes if not node.problem]:
        summary = cluster.text(f"/api/v1/nodes/{node}/proxy/stats/summary")
        yield from _node(node, json.loads(summary or "{}"))
    if size := _SIZE.search(cluster.text("/metrics")):
        cause = f"at {ETCD / 1e9:.1f} GB the cluster refuses every change"
        fix = commands.ops("nodes restart")
        yield from _warning("etcd", float(size[1]), ETCD, cause, fix, early=0.5)


def _node(name: str, summary: Any) -> Iterator[Finding]:
    node = summary.get("node", {})
    if size := node.get("fs", {}).get("capacityBytes"):
        free = node["fs"]["availableBytes"]
        cause = "when it is full, Kubernetes deletes images and evicts pods there"
        fix = commands.ops(f"nodes replace {name}")
        yield from _warning(f"{name}'s disk", size - free, DISK * size, cause, fix)
    used, free = _memory(node)
    cause = "when it is full, Kubernetes evicts pods there"
    fix = "add a node: docs/book/02-nodes-and-network.md#more-room"
    yield from _warning(f"{name}'s memory", used, used + free - FREE_MEMORY, cause, fix)


def redis(cluster: Cluster, pods: Iterable[Pod]) -> Iterator[Finding]:
    """Report a Redis that rejects writes, or soon will."""
    own = [pod for pod in pods if is_ours(pod) and label(pod) == REDIS.name]
    for pod in [one for one in own if is_true(one, "Ready") and not is_terminating(one)][:1]:
        words = ("exec", "-n", NAMESPACE, name_of(pod), "--", "timeout", "5", "redis-cli", "INFO")
        done = kubectl(cluster, "--request-timeout=10s", *words, typed=b"")
        if info := health.read_redis_info(done.stdout.decode(errors="replace")):
            yield from map(Finding.of, health.redis_problems(info, info))
        else:
            cause = "it did not respond to INFO"
            yield Finding(
                "Redis", "not checked", "", cause, commands.ops("logs redis"), unknown=True
            )


def lost_keys(cluster: Cluster, pods: Iterable[Pod]) -> Iterator[Finding]:
    """For a day after a start at which redis.sh has repaired its file, or has found none."""
    fix = "nothing brings those writes back; look for tasks that are missing"
    for pod in pods:
        running = main_state(pod).running
        started = running.startedAt if running else None
        is_redis = is_ours(pod) and label(pod) == REDIS.name
        if is_redis and started and datetime.now(UTC) - started < timedelta(days=1):
            log = cluster.log(name_of(pod), limitBytes=200_000)
            for line in re.findall(r"(?m)^damaged file: (.*)", log):
                cause = f"at its start {ago(started)}, {line}. A power cut does that"
                yield Finding("Redis", "damaged file", "", cause, fix, critical=False)
            empty = re.search(r"(?m)^empty start: (.*)", log)
            if empty and not _is_the_first_pod(cluster, pod):
                cause = f"at its start {ago(started)}, {empty[1]}. Tasks and sessions are gone"
                yield Finding("Redis", "started empty", "", cause, fix, critical=False)


def _is_the_first_pod(cluster: Cluster, pod: Pod) -> bool:
    """The program creates the Service when the first pod is ready."""
    service = cluster.find(Service, REDIS.name)
    return not service or created(pod) <= created(service)


def _memory(of: Any) -> tuple[int, int]:
    """Used and free bytes."""
    memory = of.get("memory", {})
    return memory.get("workingSetBytes", 0), memory.get("availableBytes", 0)


def _warning(
    about: str, used: float, limit: float, cause: str, fix: str, *, early: float = 0.9
) -> Iterator[Finding]:
    """Warns when the share `early` of the limit is used."""
    if used >= early * limit > 0:
        yield Finding(about, f"{used / limit:.0%} full", "", cause, fix, critical=False)


def evictions(pods: Iterable[Pod]) -> Iterator[Finding]:
    """Report the pods that their node has killed. A new pod hides that from every other check."""
    for pod in filter(is_ours, pods):
        if status_of(pod).reason == "Evicted":
            cause = sanitize(status_of(pod).message or "its node has killed it")
            fix = (
                f"raise its disk or memory, then: kubectl -n {NAMESPACE} delete pod {name_of(pod)}"
            )
            yield Finding(label(pod), "a pod was evicted", "", cause, fix, critical=False)
