"""Refuses a deploy that asks for more than the declared nodes can hold.

It checks two sums: all pods must fit on all nodes together, and each service's pods must fit on the
nodes by themselves. Both include the extra pod of a rolling update. It does not predict where the
scheduler puts each pod. So run/displacement.py judges what the scheduler has really done, also if
this check lacks a fact, such as the size of a new server.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from decimal import Decimal
from typing import Any, Final, NamedTuple

import pulumi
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
    count_places,
    measure_free_room,
    sum_requests,
)
from honeydue.release.workloads.scaling import OURS

_RESOURCES: Final = ("memory", "cpu")


class _Shortage(NamedTuple):
    """A sum of pods that exceeds the nodes' room."""

    text: str
    services: Collection[str]
    """The workloads in that sum."""
    is_only_in_a_rollout: bool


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
    """Raise OpsError if the release's pods cannot run, even with every declared node Ready.

    A lack of room for a rollout's extra pod is only a warning, unless the deploy adds or enlarges
    the pods in question. More replicas need no rollout, and may be what ends an incident.

    Nothing is checked if the size of a declared node is unknown.
    """
    nodes = _choose_nodes_to_measure(diff.settings.cluster, cluster.all(Node))
    if not nodes:
        return
    others = list(filter(_is_unrelated_pod, cluster.all(Pod, ALL_NAMESPACES)))
    warnings = []
    for resource in _RESOURCES:
        wanted, before = _group_wanted_pods(diff, resource), _group_deployed_pods(diff, resource)
        enlarged = {
            name
            for name, group in wanted.items()
            if name not in before or group.request > before[name].request
        }
        groups = [*wanted.values(), *_group_movable_pods(others, resource)]
        room = {name: _measure_room(node, others, resource) for name, node in nodes.items()}
        for shortage in _find_shortages(resource, groups, room.values()):
            facts = [shortage.text, *_describe_pods_and_room(resource, groups, room)]
            if not shortage.is_only_in_a_rollout or enlarged.intersection(shortage.services):
                what = f"nothing was changed: the nodes have too little {resource} for this release"
                raise _explain_shortage(what, resource, facts)
            what = f"the nodes will have too little {resource} for the next deploy of new code"
            warnings.append(_explain_shortage(what, resource, facts))
    if warnings:  # One is enough, since all have the same fix.
        pulumi.log.warn(str(warnings[0]))


def _find_shortages(
    resource: str, groups: Sequence[PodGroup], room: Collection[Decimal]
) -> Iterator[_Shortage]:
    """Yield each group whose pods do not fit by themselves, and then the sum of all, if too large.

    The sum has only one extra pod, the largest, because rollouts can wait for each other.
    """
    for group in groups:
        if not group.request:
            continue
        places = count_places(group.request, room)
        pods = f"{group.name} needs {group.replicas} x {_format_amount(resource, group.request)}"
        if places < group.replicas:
            yield _Shortage(f"{pods}, but the nodes can hold {places}", [group.name], False)
        elif places == group.replicas and group.is_rolling:
            text = f"{pods}, and one more pod during a rollout, but the nodes can hold {places}"
            yield _Shortage(text, [group.name], True)

    total = sum((group.replicas * group.request for group in groups), Decimal(0))
    extra = max((group.request for group in groups if group.is_rolling), default=Decimal(0))
    offered = sum(room, Decimal(0))
    if total + extra > offered:
        amounts = [_format_amount(resource, amount) for amount in (total, extra, offered)]
        text = "all pods need {}, and {} more during a rollout, but the nodes have {}"
        yield _Shortage(text.format(*amounts), [group.name for group in groups], total <= offered)


# What the pods need


def _group_wanted_pods(diff: Diff, resource: str) -> dict[str, PodGroup]:
    groups = _group_pods(diff, diff.settings.services, diff.release.redis, resource)
    return {name: group for name, group in groups.items() if group.replicas}


def _group_deployed_pods(diff: Diff, resource: str) -> dict[str, PodGroup]:
    """Return the stopped services too, so that starting one counts only as more replicas."""
    redis = filled(diff.history.deployed_release).redis
    return _group_pods(diff, diff.deployed_services, redis, resource)


def _group_pods(
    diff: Diff, services: Services, redis: RedisSettings | None, resource: str
) -> dict[str, PodGroup]:
    """Return the pods that run all the time, by workload. Jobs need their room only briefly."""
    groups = {}
    for name, service in services.items():
        if not service.schedule:
            request = _request_of(pod_spec(service, "", PodConfiguration()), resource)
            groups[name] = PodGroup(name, service.replicas, request, not service.singleton)
    if redis:
        deployment: Any = redis_deployment(redis, config="", secret="")
        request = _request_of(deployment["template"]["spec"], resource)
        copies = 2 if diff.settings.has_redis_standby else 1
        groups[REDIS] = PodGroup(REDIS, copies, request, is_rolling=True)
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


def _measure_room(node: Node, others: Sequence[Pod], resource: str) -> Decimal:
    """Return the node's allocatable resource minus its pods that cannot move, but at least 0.

    The movable pods among `others` are not subtracted, because `require_room` counts them too.
    """
    fixed = [filled(pod.spec) for pod in others if node_of(pod) == name_of(node) and _is_fixed(pod)]
    return max(measure_free_room(node, fixed, resource), Decimal(0))


# The refusal


def _format_amount(resource: str, quantity: Decimal) -> str:
    return f"{int(quantity * 1000)}m" if resource == "cpu" else f"{int(quantity / 2**20)}Mi"


def _describe_pods_and_room(
    resource: str, groups: Sequence[PodGroup], room: Mapping[str, Decimal]
) -> list[str]:
    """Return one line with the requests of all pods, and one with the room on each node."""
    needs = [
        f"{group.name} {group.replicas} x {_format_amount(resource, group.request)}"
        for group in groups
    ]
    offers = [f"{name} {_format_amount(resource, free)}" for name, free in room.items()]
    return [f"pods:  {', '.join(needs)}", f"room:  {', '.join(offers)}"]


def _explain_shortage(what: str, resource: str, facts: Sequence[str]) -> OpsError:
    fix = f"lower a `{resource}` or `replicas` in the stack file, or add a node: {NODES_PAGE}"
    error = OpsError(what, fix)
    for fact in facts:
        error.add_line(fact)
    return error
