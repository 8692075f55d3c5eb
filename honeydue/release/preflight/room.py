"""Refuses a deploy that asks for more than the declared nodes can hold.

It refuses only what cannot fit in any arrangement. Where it lacks a fact, such as the size of a new
server, it lets the deploy run, and run/displacement.py judges what the scheduler has really done.
"""

from collections.abc import Mapping, Sequence
from decimal import Decimal
from typing import Any, Final

from lightkube.resources.core_v1 import Node, Pod
from pydantic.alias_generators import to_camel

from honeydue.clients.kubernetes.client import ALL_NAMESPACES, SYSTEM, Manifest
from honeydue.clients.kubernetes.cluster import Cluster
from honeydue.clients.kubernetes.objects import (
    filled,
    in_app_namespace,
    is_terminating,
    label,
    metadata,
    name_of,
    namespace_of,
    node_of,
)
from honeydue.config.models.cluster import ClusterSettings
from honeydue.config.models.redis import RedisSettings
from honeydue.config.models.services import REDIS, Services
from honeydue.diagnostics.explanations import NODES_PAGE
from honeydue.errors import OpsError
from honeydue.production.application.pods import PodConfiguration, pod_spec
from honeydue.production.application.redis.manifests import redis_deployment
from honeydue.release.planning.diff import Diff
from honeydue.release.workloads.capacity import (
    PodGroup,
    Shortage,
    find_shortage,
    measure_free_room,
    sum_requests,
)
from honeydue.release.workloads.scaling import OURS

_RESOURCES: Final = ("memory", "cpu")
_PLACEMENT: Final = {"affinity", "nodeName", "nodeSelector", "topologySpreadConstraints"}
"""The fields with which a `patch` changes the nodes that a service's pods are spread over."""


def asks_for_more(diff: Diff) -> bool:
    """Return True if a service or Redis gets more pods, memory or CPU than the deployed release.

    A new service counts, but a scheduled job does not. The first deploy returns False.
    """
    if not diff.history.deployed:
        return False
    for resource in _RESOURCES:
        before = _group_deployed_pods(diff, resource)
        for name, group in _group_wanted_pods(diff, resource).items():
            old = before.get(name)
            if not old or group.replicas > old.replicas or group.request > old.request:
                return True
    return False


def require_room(cluster: Cluster, diff: Diff) -> None:
    """Raise OpsError if the release's pods cannot all run, even with every declared node Ready.

    Nothing is checked if the size of a declared node is unknown.
    """
    nodes = _choose_nodes_to_measure(diff.settings.cluster, cluster.all(Node))
    if not nodes:
        return
    others = list(filter(_is_unrelated_pod, cluster.all(Pod, ALL_NAMESPACES)))
    has_reserved_nodes = any(map(_is_reserved, nodes.values()))
    for resource in _RESOURCES:
        groups = list(_group_wanted_pods(diff, resource).values())
        if has_reserved_nodes:  # A spread leaves those out, unless the pods tolerate their taint.
            groups = [group._replace(is_spread=False) for group in groups]
        groups += _group_movable_pods(others, resource)
        room = {name: _measure_room(node, others, resource) for name, node in nodes.items()}
        if shortage := find_shortage(groups, list(room.values())):
            raise _explain_shortage(resource, shortage, groups, room)


# What the pods need


def _group_wanted_pods(diff: Diff, resource: str) -> dict[str, PodGroup]:
    return _group_pods(diff, diff.settings.services, diff.release.redis, resource)


def _group_deployed_pods(diff: Diff, resource: str) -> dict[str, PodGroup]:
    redis = filled(diff.history.deployed_release).redis
    return _group_pods(diff, diff.deployed_services, redis, resource)


def _group_pods(
    diff: Diff, services: Services, redis: RedisSettings | None, resource: str
) -> dict[str, PodGroup]:
    """Return the pods that run all the time, by workload. Jobs need their room only briefly."""
    groups = {}
    for name, service in services.items():
        if service.replicas and not service.schedule:
            request = _request_of(pod_spec(service, "", PodConfiguration()), resource)
            is_spread = _PLACEMENT.isdisjoint(service.patch)
            groups[name] = PodGroup(name, service.replicas, request, is_spread)
    if redis:
        deployment: Any = redis_deployment(redis, config="", secret="")
        request = _request_of(deployment["template"]["spec"], resource)
        copies = 2 if diff.settings.has_redis_standby else 1
        groups[REDIS] = PodGroup(REDIS, copies, request, is_spread=True)
    return groups


def _request_of(pod: Any, resource: str) -> Decimal:
    """Return what a pod spec with the field names of Pulumi's SDK requests.

    Return 0 if the spec is invalid.
    """
    try:
        return sum_requests(_convert_to_camel_case(pod), resource)
    except (AttributeError, TypeError, ValueError):  # Kubernetes will report the invalid `patch`.
        return Decimal(0)


def _convert_to_camel_case(fields: Manifest) -> Manifest:
    """Rename the fields of a pod spec and of its containers. Those of a `patch` need no change."""
    renamed = {}
    for key, value in fields.items():
        name = to_camel(key) if "_" in key else key
        renamed[name] = value
    if "initContainers" in renamed:
        renamed["initContainers"] = list(map(_convert_to_camel_case, renamed["initContainers"]))
    return renamed


def _is_unrelated_pod(pod: Pod) -> bool:
    """Return True for a scheduled pod that is neither a job, terminating, nor part of a release."""
    labels = metadata(pod).labels or {}
    if in_app_namespace(pod) and all(labels.get(key) == OURS[key] for key in OURS):
        return False
    is_job = filled(pod.spec).restartPolicy != "Always"
    return bool(node_of(pod)) and not (is_job or is_terminating(pod))


def _is_fixed(pod: Pod) -> bool:
    """Return True for a pod that does not make way for a service by moving to another node."""
    owners = [owner.kind for owner in metadata(pod).ownerReferences or ()]
    return namespace_of(pod) == SYSTEM or "DaemonSet" in owners


def _group_movable_pods(others: Sequence[Pod], resource: str) -> list[PodGroup]:
    """Return a group of one for each of these pods that could move to another node."""
    return [
        PodGroup(label(pod) or name_of(pod), 1, sum_requests(filled(pod.spec).to_dict(), resource))
        for pod in others
        if not _is_fixed(pod)
    ]


# What the nodes offer


def _choose_nodes_to_measure(declared: ClusterSettings, listed: Sequence[Node]) -> dict[str, Node]:
    """Map each declared node to a Node of its size. Return {} if the size of any is unknown.

    A node that is down counts in full. One that has not joined yet is as large as another with the
    same server type and role. A node that the deploy removes is not declared, and does not count.
    """
    by_name = {name_of(node): node for node in listed if node.status and node.status.allocatable}
    sizes = {node.name: (declared.server_type_of(node), node.role) for node in declared.nodes}
    by_size = {size: by_name[name] for name, size in sizes.items() if name in by_name}
    if not by_size.keys() >= set(sizes.values()):
        return {}
    return {name: by_name.get(name) or by_size[size] for name, size in sizes.items()}


def _is_reserved(node: Node) -> bool:
    """Return True if the operator has tainted the node. Kubernetes's own taints are temporary."""
    taints = filled(node.spec).taints or ()
    return any(not taint.key.startswith("node.kubernetes.io/") for taint in taints)


def _measure_room(node: Node, others: Sequence[Pod], resource: str) -> Decimal:
    """Return the node's allocatable resource minus its pods that cannot move, but at least 0.

    The movable pods among `others` are not subtracted, because `require_room` places them too.
    """
    fixed = [filled(pod.spec) for pod in others if node_of(pod) == name_of(node) and _is_fixed(pod)]
    return max(measure_free_room(node, fixed, resource), Decimal(0))


# The refusal


def _explain_shortage(
    resource: str, shortage: Shortage, groups: Sequence[PodGroup], room: Mapping[str, Decimal]
) -> OpsError:
    def format_amount(quantity: Decimal) -> str:
        return f"{int(quantity * 1000)}m" if resource == "cpu" else f"{int(quantity / 2**20)}Mi"

    group = shortage.group
    pod = group.name
    if group.replicas > 1:
        pod = f"pod {shortage.placed + 1} of {group.name}'s {group.replicas}"
    error = OpsError(
        f"nothing was changed: the nodes have too little {resource} for this release",
        f"lower a `{resource}` or `replicas` in the stack file, or add a node: {NODES_PAGE}",
    )
    error.add_line(
        f"{pod} needs {format_amount(group.request)}, but at most "
        f"{format_amount(shortage.left)} would be left on a node that may run it"
    )
    needs = [f"{need.name} {need.replicas} x {format_amount(need.request)}" for need in groups]
    error.add_line(f"pods:  {', '.join(needs)}")
    offers = [f"{name} {format_amount(free)}" for name, free in room.items()]
    error.add_line(f"room:  {', '.join(offers)}")
    return error
