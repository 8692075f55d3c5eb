"""What a pod requests, and whether any arrangement of pods fits on the nodes."""

from decimal import Decimal
from itertools import product
from random import Random
from typing import Any

from honeydue.release.workloads.capacity import PodGroup, find_shortage, sum_requests


def container(memory: str, **fields: str) -> dict[str, Any]:
    return {"resources": {"requests": {"memory": memory}}, **fields}


def test_a_pod_requests_the_most_that_its_containers_need_at_one_time() -> None:
    sidecar = container("10", restartPolicy="Always")
    pod = {"initContainers": [sidecar, container("50")], "containers": [container("30")]}
    assert sum_requests(pod, "memory") == 60
    pod["containers"].append({"resources": {"limits": {"memory": "40"}}})
    assert sum_requests(pod, "memory") == 80
    assert sum_requests(pod, "cpu") == 0


def fits_somehow(groups: list[PodGroup], room: list[Decimal]) -> bool:
    pods = [group for group in groups for _ in range(group.replicas)]
    for nodes in product(range(len(room)), repeat=len(pods)):
        by_node: list[list[PodGroup]] = [[] for _ in room]
        for pod, node in zip(pods, nodes, strict=True):
            by_node[node].append(pod)
        used = [sum(pod.request for pod in own) for own in by_node]
        counts = [[own.count(group) for own in by_node] for group in groups if group.is_spread]
        is_even = all(max(numbers) - min(numbers) <= 1 for numbers in counts)
        if is_even and all(need <= free for need, free in zip(used, room, strict=True)):
            return True
    return False


def test_a_shortage_is_found_exactly_if_no_arrangement_fits() -> None:
    random, results = Random(1), set()
    for _ in range(150):
        room = [Decimal(random.randint(3, 12)) for _ in range(random.randint(1, 3))]
        groups = [
            PodGroup(name, random.randint(1, most), Decimal(random.randint(1, 5)), name != "c")
            for name, most in (("a", 3), ("b", 1), ("c", 2))
        ]
        results.add(fits := fits_somehow(groups, room))
        assert (find_shortage(groups, room) is None) == fits, (groups, room)
    assert results == {True, False}


def test_a_search_that_gives_up_reports_only_what_is_certain() -> None:
    groups = [PodGroup(str(size), 1, Decimal(size)) for size in range(100, 160, 2)]
    assert sum(group.request for group in groups) == 3870
    assert find_shortage(groups, [Decimal(1289)] * 3)
    assert not find_shortage(groups, [Decimal(1291), Decimal(1291), Decimal(1289)])
