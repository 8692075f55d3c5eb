"""Give status and the heartbeat the same clusters. They differ only where `CASES` says so."""

from __future__ import annotations

import json
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

import pytest

from honeydue.alerts.monitor import Monitor, MonitorConfig, check_url
from honeydue.clients.kubernetes.client import NAME, NAMESPACE
from honeydue.config.versions import SUPPORTED_UNTIL
from honeydue.health.pods import DECLARED
from ops.status import health
from tests.support.fake_cluster import ago, pod
from tests.support.fake_production import NODES, FakeProduction
from tests.support.fake_workloads import add_access_log, log_requests

URGENT: Final = "urgent"
WARNING: Final = "warning"
Fault = Callable[[FakeProduction], object]


def add_api(prod: FakeProduction) -> None:
    about = {"name": "api", "namespace": NAMESPACE, "annotations": {DECLARED: '{"replicas": 1}'}}
    spec = {"replicas": 1, "selector": {}, "template": {}}
    status = {"readyReplicas": 1}
    prod.cluster.others["deployments/api"] = {"metadata": about, "spec": spec, "status": status}
    api = pod("api", "honeydue-1", **{NAME: "api"})
    api["metadata"]["creationTimestamp"] = ago(seconds=3600)
    api["status"]["podIP"] = "10.42.0.5"
    prod.cluster.pods.append(api)


def pod_of(prod: FakeProduction, name: str) -> Any:
    return next(item for item in prod.cluster.pods if item["metadata"]["name"] == name)


def requests(status: int, seconds: float = 0.1, clients: int = 9) -> Fault:
    """155 of 205 requests have this status and duration."""

    def log(prod: FakeProduction) -> None:
        log_requests(prod, 50)
        log_requests(prod, 155, status=status, seconds=seconds, clients=clients)

    return log


def kills(name: str, count: int, reason: str = "OOMKilled") -> Fault:
    def kill(prod: FakeProduction) -> None:
        last = {
            "reason": reason,
            "exitCode": 1,
            "startedAt": ago(seconds=70),
            "finishedAt": ago(seconds=60),
        }
        container = {"ready": True, "restartCount": count, "lastState": {"terminated": last}}
        container["state"] = {"running": {"startedAt": ago(seconds=50)}}
        pod_of(prod, name)["status"]["containerStatuses"] = [container]

    return kill


def no_pods(replicas: int, declared: int) -> Fault:
    def stop(prod: FakeProduction) -> None:
        api = prod.cluster.others["deployments/api"]
        api["metadata"]["annotations"][DECLARED] = json.dumps({"replicas": declared})
        api["spec"]["replicas"], api["status"] = replicas, {}
        prod.cluster.pods.remove(pod_of(prod, "api"))

    return stop


class Case(NamedTuple):
    fault: Fault
    in_status: dict[str, str]
    """The severity of each finding, by its subject and symptom."""
    in_the_heartbeat: dict[str, str] | None = None
    """None if it is the same."""


CASES: Final = {
    "healthy": Case(requests(200), {}),
    "errors": Case(requests(503), {"api: users get errors": URGENT}),
    "one client's errors": Case(requests(503, clients=1), {"api: one client gets errors": WARNING}),
    "slow requests": Case(requests(200, 20), {"api: most requests are slow": WARNING}),
    "4xx, which scanners cause": Case(
        requests(404), {"api: most requests are refused": WARNING}, in_the_heartbeat={}
    ),
    "a killed Traefik": Case(
        kills("traefik", 2), {"traefik: a pod was OOM-killed in the last day": WARNING}
    ),
    "a killed pod": Case(kills("api", 1), {"api: a pod was OOM-killed in the last day": WARNING}),
    "crashes": Case(kills("api", 3, "Error"), {"api: keeps restarting": URGENT}),
    "no ready pod": Case(no_pods(1, declared=1), {"api: unavailable": URGENT}),
    "scaled to zero": Case(no_pods(0, declared=1), {"api: stopped": URGENT}),
    "deleted, which status reports as drift": Case(
        lambda prod: prod.cluster.others.pop("deployments/api"),
        {},
        in_the_heartbeat={"api: unavailable": URGENT},
    ),
    "stopped by its settings or by the move": Case(no_pods(0, declared=0), {}),
    "a dead node, which only status can examine at Hetzner": Case(
        lambda prod: prod.lose("honeydue-2"),
        {"honeydue-2: lost": URGENT},
        in_the_heartbeat={"honeydue-2: down": URGENT},
    ),
}


@pytest.mark.parametrize("case", CASES.values(), ids=CASES)
def test_both_report_the_same(prod: FakeProduction, case: Case) -> None:
    add_access_log(prod)
    add_api(prod)
    case.fault(prod)
    config = MonitorConfig(
        cluster="honeydue",
        stack="prod",
        nodes=NODES,
        deployments=["api"],
        urls=[],
        redis=None,
        expiries=[],
        k3s_support=SUPPORTED_UNTIL,
    )

    problems = Monitor(config, prod.cluster.text).problems(datetime.now(UTC))
    findings = health.read(prod.stack).findings

    of_status = {found.title: URGENT if found.critical else WARNING for found in findings}
    of_heartbeat = {
        f"{problem.about}: {problem.symptom}": URGENT if problem.urgent else WARNING
        for problem in problems
    }
    assert of_status == case.in_status
    assert of_heartbeat == (of_status if case.in_the_heartbeat is None else case.in_the_heartbeat)


def test_the_heartbeat_pages_for_a_url_without_a_response() -> None:
    problem = check_url("api", "http://127.0.0.1:9/", [], password=False)
    assert problem
    assert (problem.symptom, problem.urgent) == ("fails", True)
