"""Calculates whether pods fit on nodes. If they do not, the scheduler evicts other services."""

import math
from collections.abc import Iterable, Sequence
from decimal import Decimal
from typing import Final, NamedTuple

from lightkube.models.core_v1 import PodSpec
from lightkube.resources.core_v1 import Node, Pod
from lightkube.utils.quantity import parse_quantity

from honeydue.clients.kubernetes.client import ALL_NAMESPACES, Manifest
from honeydue.clients.kubernetes.cluster import Cluster
from honeydue.clients.kubernetes.objects import filled, name_of, node_of

_MAX_ARRANGEMENTS: Final = 20_000
"""Where `find_shortage` gives up, after a fraction of a second."""


class PodGroup(NamedTuple):
    """The pods of one workload, and how much of one resource each of them requests."""

    name: str
    replicas: int
    request: Decimal
    is_spread: bool = False
    """True if a node gets another of these pods only when no node has fewer of them."""


class Shortage(NamedTuple):
    """A group with a pod that fits on no node once the larger pods have been placed."""

    group: PodGroup
    placed: int
    """How many pods of the group do fit."""
    left: Decimal
    """The most that remains on a node to which the next pod may go."""


class _Slot(NamedTuple):
    """A node in a partial arrangement of the pods."""

    free: Decimal
    siblings: int
    """How many pods it has of the group that is being placed, if that group is spread."""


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


def find_shortage(groups: Sequence[PodGroup], room: Sequence[Decimal]) -> Shortage | None:
    """Return why no arrangement of the pods fits on nodes with this much room, or else None.

    It tries the arrangements with the largest pods first. If there are too many to try, it reports
    a shortage only if the pods exceed the room of all nodes together.
    """
    pods: list[tuple[PodGroup, int]] = []
    for group in sorted(groups, key=lambda group: group.request, reverse=True):
        pods += [(group, number) for number in range(group.replicas)]
    exceeds_the_total = sum(group.request for group, _ in pods) > sum(room)

    untried = [(0, tuple(_Slot(free, 0) for free in room))]
    seen = set(untried)
    dead_ends: list[tuple[int, Decimal]] = []
    while untried:
        position, slots = untried.pop()
        if position == len(pods):
            return None
        group, number = pods[position]
        if number == 0:
            slots = tuple(_Slot(slot.free, 0) for slot in slots)
        arrangements = _list_ways_to_add_a_pod(slots, group)
        for arrangement in arrangements:
            if (step := (position + 1, arrangement)) not in seen:
                seen.add(step)
                untried.append(step)
        if not arrangements:
            dead_ends.append(
                (position, max(slot.free for slot in _select_slots_with_fewest_siblings(slots)))
            )
        if dead_ends and len(seen) > _MAX_ARRANGEMENTS:
            break

    if untried and not exceeds_the_total:
        return None
    position, left = max(dead_ends)
    return Shortage(*pods[position], left)


def _select_slots_with_fewest_siblings(slots: Sequence[_Slot]) -> list[_Slot]:
    fewest = min(slot.siblings for slot in slots)
    return [slot for slot in slots if slot.siblings == fewest]


def _list_ways_to_add_a_pod(slots: Sequence[_Slot], group: PodGroup) -> list[tuple[_Slot, ...]]:
    """Return each way to add a pod. The slots are sorted, so that equivalent ways are equal."""
    arrangements = []
    for slot in _select_slots_with_fewest_siblings(slots):
        if slot.free >= group.request:
            others = list(slots)
            others.remove(slot)
            siblings = slot.siblings + 1 if group.is_spread else 0
            arrangements.append(
                tuple(sorted([*others, _Slot(slot.free - group.request, siblings)]))
            )
    return arrangements
