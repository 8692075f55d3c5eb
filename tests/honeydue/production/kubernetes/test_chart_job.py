"""Test K3s's Helm chart job with an in-memory cluster and a simulated clock."""

from __future__ import annotations

import asyncio
from typing import Any

import pulumi
import pytest

from honeydue.local import waiting
from honeydue.production.kubernetes import chart_job
from tests.support.fake_cluster import FakeCluster, pod

JOB = "jobs/helm-install-traefik"
WORDS = "UPGRADE FAILED: requests must be less than or equal to memory limit of 256Mi"


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> FakeCluster:
    cluster = FakeCluster()
    cluster.own_the_clock(monkeypatch)
    cluster.others["daemonsets/traefik"] = daemon_set("old")
    return cluster


def daemon_set(values: str, *, updated: int = 3) -> Any:
    status = {"observedGeneration": 2, "numberReady": 3, "desiredNumberScheduled": 3}
    metadata = {"generation": 2, "annotations": {"honeydue/values": values}}
    return {"metadata": metadata, "status": {**status, "updatedNumberScheduled": updated}}


def test_refused_chart_value_fails_with_the_chart_jobs_message(cluster: FakeCluster) -> None:
    logs = {"old": "Error: another one", "new": f"+ helm upgrade\nError: {WORDS}\n+ exit\n"}
    for second, name in enumerate(logs):
        cluster.pods.append(pod(name, "honeydue-1", **{"job-name": "helm-install-traefik"}))
        cluster.pods[-1]["metadata"]["creationTimestamp"] = f"2026-12-22T10:00:0{second}Z"
        cluster.others[f"{name}/log"] = logs[name]
    with pytest.raises(pulumi.RunError, match=f"Helm job failed: {WORDS}\n  fix: undo your last"):
        chart_job.wait_for_values(cluster, "new", 180, waiting.no_report)


@pytest.mark.parametrize(("updated", "count"), [(3, 0), (1, 1)])
def test_new_settings_wait_for_the_maintenance_of_nodes_that_run(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch, updated: int, count: int
) -> None:
    lines: list[str] = []
    monkeypatch.setattr(pulumi.log, "info", lines.append)
    new = {"daemonsets/traefik": daemon_set("new", updated=updated)}
    cluster.later = {20.0: lambda: cluster.others.update(new)}
    chart_job.wait_for_values(cluster, "new", 180, waiting.no_report)
    assert 20 <= cluster.clock < 25
    assert len([line for line in lines if "ops nodes upgrade" in line]) == count


@pytest.mark.parametrize("status", [{"numberReady": 0}, {"observedGeneration": 1}])
def test_new_settings_do_not_count_as_applied_until_a_traefik_is_ready(
    cluster: FakeCluster, status: dict[str, int]
) -> None:
    cluster.others["daemonsets/traefik"] = daemon_set("new")
    cluster.others["daemonsets/traefik"]["status"] |= status
    with pytest.raises(pulumi.RunError):
        chart_job.wait_for_values(cluster, "new", 9, waiting.no_report)


@pytest.mark.parametrize("for_new_values", [True, False], ids=["repair", "rollback"])
@pytest.mark.parametrize("condition", ["Complete", "Running"])
def test_a_deleted_traefik_is_reinstalled_but_a_running_installation_is_left_alone(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch, for_new_values: bool, condition: str
) -> None:
    """K3s recreates a deleted Job."""

    def run_helm() -> None:
        if condition == "Running" or JOB not in cluster.others:
            cluster.others["daemonsets/traefik"] = daemon_set("old")

    monkeypatch.setattr(pulumi.log, "info", lambda *_, **__: None)
    del cluster.others["daemonsets/traefik"]
    status = {"conditions": [{"type": condition, "status": "True"}]}
    cluster.others[JOB] = {"metadata": {"uid": "1"}, "status": status}
    cluster.later[4] = run_helm
    asyncio.run(chart_job.wait(cluster, "old", for_new_values=for_new_values))
    assert cluster.clock < 10
    assert (JOB in cluster.others) == (condition == "Running")


def test_a_rollback_does_not_wait_for_new_values(cluster: FakeCluster) -> None:
    asyncio.run(chart_job.wait(cluster, "new", for_new_values=False))
    assert (cluster.clock, cluster.requests) == (0, [])


def test_a_node_that_cannot_pull_from_docker_hub_is_told_to_get_a_new_address(
    cluster: FakeCluster,
) -> None:
    helm = pod("helm", "honeydue-2", **{"job-name": "helm-install-traefik"})
    waiting_state = {"reason": "ImagePullBackOff", "message": "HEAD request: 403 Forbidden"}
    status: dict[str, Any] = {"name": "helm", "image": "rancher/klipper-helm:v0.9.8", "imageID": ""}
    status |= {"ready": False, "restartCount": 0, "state": {"waiting": waiting_state}}
    helm["metadata"] |= {"namespace": "kube-system", "creationTimestamp": "2026-12-22T10:00:00Z"}
    helm["status"] = {"phase": "Pending", "containerStatuses": [status]}
    cluster.pods.append(helm)
    with pytest.raises(
        pulumi.RunError, match=r"(?s)honeydue-2.*403 Forbidden.*new number"
    ) as error:
        chart_job.wait_for_values(cluster, "new", 9, waiting.no_report)
    assert "traefik_values" not in str(error.value)
