"""Whether more pods fit on the nodes. If they do not, the scheduler evicts other services."""

import math

from lightkube.models.core_v1 import PodSpec
from lightkube.resources.core_v1 import Node, Pod
from lightkube.utils.quantity import parse_quantity

from honeydue.clients.kubernetes.client import ALL_NAMESPACES
from honeydue.clients.kubernetes.cluster import Cluster
from honeydue.clients.kubernetes.objects import filled, name_of, node_of


def has_room(cluster: Cluster, pod: PodSpec, replicas: int) -> bool:
    """Return True if each usable node can add its share of these pods. Raises OpsError."""
    listed = cluster.all(Node)
    nodes = [node for node in listed if not filled(node.spec).taints] or listed
    present = cluster.all(Pod, ALL_NAMESPACES)
    is_confined = pod.nodeSelector or (pod.affinity and pod.affinity.nodeAffinity)
    for node in nodes:
        pods = [filled(item.spec) for item in present if node_of(item) in (name_of(node), "")]
        pods += [pod] * (replicas if is_confined else math.ceil(replicas / len(nodes)))
        needs = [part.resources for item in pods for part in item.containers if part.resources]
        for resource, limit in (filled(node.status).allocatable or {}).items():
            amounts = [parse_quantity((need.requests or {}).get(resource)) or 0 for need in needs]
            if sum(amounts) > filled(parse_quantity(limit)):
                return False
    return True
