"""Test that work on a node ends with the pods of each public service spread over the nodes."""

from __future__ import annotations

from typing import Any

import httpx2
import pytest

from honeydue.clients.kubernetes.client import NAME
from honeydue.ops.cluster.maintenance import read_unfinished_plan
from tests.support import releases
from tests.support.fake_cluster import ago, pod
from tests.support.fake_production import CONFIG, FakeProduction
from tests.support.fake_workloads import add_deployment

RESTART = "nodes restart honeydue-3 --yes"


def run_pods(prod: FakeProduction, *numbers: int, service: str = "api") -> dict[str, Any]:
    """Give a service a pod on each of these nodes, and return its Deployment."""
    for index, number in enumerate(numbers):
        running = pod(f"{service}-{index}", f"honeydue-{number}", **{NAME: service})
        running["metadata"]["creationTimestamp"] = ago(hours=1)
        prod.cluster.pods.append(running)
    return add_deployment(prod, service)


def restarted(prod: FakeProduction) -> list[str]:
    paths = [path for _, path, body in prod.cluster.requests if "restartedAt" in str(body)]
    return [path.partition("?")[0].rpartition("/")[2] for path in paths]


@pytest.mark.parametrize("command", [RESTART, "nodes replace honeydue-3 --yes", "rebuild --yes"])
def test_a_public_service_that_has_crowded_together_is_restarted(
    prod: FakeProduction, command: str
) -> None:
    run_pods(prod, 1, 1, 2)
    run_pods(prod, 1, 1, 2, service="worker")
    prod.power_off("honeydue-3")

    assert prod.ops(command) == 0

    assert restarted(prod) == ["api"]


@pytest.mark.parametrize("command", ["restart", "upgrade v1.37"])
def test_the_pods_are_spread_once_after_the_last_node(prod: FakeProduction, command: str) -> None:
    run_pods(prod, 1, 2, 3)

    def reschedule(request: httpx2.Request) -> httpx2.Response:
        if b'"unschedulable":null' in request.content.replace(b" ", b""):
            prod.cluster.pods.clear()
            run_pods(prod, 1, 1, 2)
        return prod.cluster.respond(request)

    prod.network.kubernetes = reschedule

    assert prod.ops(f"nodes {command} --yes") == 0

    assert restarted(prod) == ["api"]
    changes = [str(body) for _, _, body in prod.cluster.requests]
    last = [body for body in changes if "unschedulable" in body or "restartedAt" in body][-1]
    assert "restartedAt" in last


@pytest.mark.parametrize("numbers", [(1,), (1, 2)])
def test_pods_that_are_already_apart_are_left_alone(
    prod: FakeProduction, numbers: tuple[int, ...]
) -> None:
    run_pods(prod, *numbers)
    assert prod.ops(RESTART) == 0
    assert restarted(prod) == []
    assert "spread" in prod.output


@pytest.mark.parametrize("obstacle", ["cordon", "taint", "full", "selector", "paused"])
def test_nothing_is_restarted_if_no_other_node_would_get_a_pod(
    prod: FakeProduction, obstacle: str
) -> None:
    spec, empty = run_pods(prod, 1, 1)["spec"], ["honeydue-2", "honeydue-3"]
    spec["template"]["spec"]["containers"][0]["resources"] = {"requests": {"memory": "1Gi"}}
    if obstacle == "selector":
        spec["template"]["spec"]["nodeSelector"] = {"kubernetes.io/hostname": "honeydue-1"}
    spec["paused"] = obstacle == "paused"

    def obstruct(request: httpx2.Request) -> httpx2.Response:
        response = prod.cluster.respond(request)
        for node in (prod.cluster.listed[name] for name in empty if prod.events):
            if obstacle == "cordon":
                node["spec"] = {"unschedulable": True}
            if obstacle == "taint":
                node["spec"] = {"taints": [{"key": "reserved", "effect": "NoSchedule"}]}
            if obstacle == "full":
                node["status"]["allocatable"] = {"memory": "512Mi"}
        return response

    prod.network.kubernetes = obstruct

    assert prod.ops(RESTART) == 0

    assert restarted(prod) == []


def test_nothing_is_restarted_beside_an_unfinished_deploy(prod: FakeProduction) -> None:
    run_pods(prod, 1, 1, 2)
    production = releases.Production()
    production = production.run(production.plan(CONFIG))
    failing = production.plan(CONFIG | {"honeydue:release": "bbbbbbb"})
    prod.set_history(production.run(failing, "fails halfway").history)

    assert prod.ops(f"{RESTART} --break-lock") == 0

    assert restarted(prod) == []
    assert "ops restart api" in prod.output


def test_a_failed_restart_is_only_a_warning(prod: FakeProduction) -> None:
    run_pods(prod, 1, 1, 2)["status"]["updatedReplicas"] = 1

    assert prod.ops(RESTART) == 0

    assert "warning: the pods of api" in prod.output
    assert read_unfinished_plan(prod.cluster) is None
