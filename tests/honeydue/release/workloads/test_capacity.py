"""What a pod requests."""

from typing import Any

from honeydue.release.workloads.capacity import sum_requests


def container(memory: str, **fields: str) -> dict[str, Any]:
    return {"resources": {"requests": {"memory": memory}}, **fields}


def test_a_pod_requests_the_most_that_its_containers_need_at_one_time() -> None:
    sidecar = container("10", restartPolicy="Always")
    pod = {"initContainers": [sidecar, container("50")], "containers": [container("30")]}
    assert sum_requests(pod, "memory") == 60
    pod["containers"].append({"resources": {"limits": {"memory": "40"}}})
    assert sum_requests(pod, "memory") == 80
    assert sum_requests(pod, "cpu") == 0
