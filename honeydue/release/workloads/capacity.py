"""Calculates whether pods fit on nodes. If they do not, the scheduler evicts other services."""

import math
from collections.abc import Iterable
from decimal import Decimal
from typing import NamedTuple

from lightkube.models.core_v1 import PodSpec
from lightkube.resources.core_v1 import Node, Pod
from lightkube.utils.quantity import parse_quantity

from honeydue.clients.kubernetes.client import ALL_NAMESPACES, Manifest
from honeydue.clients.kubernetes.cluster import Cluster
from honeydue.clients.kubernetes.objects import filled, name_of, node_of


class PodGroup(NamedTuple):
    """The pods of one workload, and how much of one resource each of them requests."""

    name: str
    replicas: int
    request: Decimal
    is_rolling: bool = False
    """True if its rollout starts a new pod before it stops an old one."""


def sum_requests(pod: Manifest, resource: str) -> Decimal:
    """Return how much of a resource, such as `memory`, the scheduler reserves for a pod spec.

    Init containers run one at a time before the others. A sidecar is one that keeps running.
    """
    sidecars = while_starting = Decimal(0)
    for container in pod.get("initContainers", ()):
        request = _read_request(container, resource)
        while_starting = max(while_starting, sidecars + request)
        if container.get("restartPolicy") == "Always":
            sidecars += request
    running = sum(_read_request(container, resource) for container in pod.get("containers", ()))
    return max(while_starting, sidecars + running)


def _read_request(container: Manifest, resource: str) -> Decimal:
    resources = container.get("resources", {})
    amounts = resources.get("limits", {}) | resources.get("requests", {})  # Kubernetes's default
    return filled(parse_quantity(str(amounts.get(resource, 0))))


def measure_free_room(node: Node, pods: Iterable[PodSpec], resource: str) -> Decimal:
    """Return what a node would have left of one of its `allocatable` resources with these pods."""
    limit = filled(parse_quantity(filled(filled(node.status).allocatable)[resource]))
    return limit - sum(sum_requests(pod.to_dict(), resource) for pod in pods)


def has_room(cluster: Cluster, pod: PodSpec, replicas: int) -> bool:
    """Return True if each usable node can add its share of these pods. Raises OpsError.

    Every untainted node must fit its share, or all `replicas` if the pod selects its nodes. Pods
    that are not scheduled yet count on every node.
    """
    listed = cluster.all(Node)
    nodes = [node for node in listed if not filled(node.spec).taints] or listed
    present = cluster.all(Pod, ALL_NAMESPACES)
    is_confined = pod.nodeSelector or (pod.affinity and pod.affinity.nodeAffinity)
    for node in nodes:
        pods = [filled(item.spec) for item in present if node_of(item) in (name_of(node), "")]
        share = replicas if is_confined else math.ceil(replicas / len(nodes))
        pods += [pod] * share
        for resource in filled(node.status).allocatable or {}:
            if measure_free_room(node, pods, resource) < 0:
                return False
    return True


def count_places(request: Decimal, room: Iterable[Decimal]) -> int:
    """Return how many pods with this request, which must not be 0, the nodes could hold."""
    return sum(int(free // request) for free in room)
