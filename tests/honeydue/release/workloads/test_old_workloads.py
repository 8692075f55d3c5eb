"""Test with real controllers that nothing runs twice and old pods keep their dependencies."""

from __future__ import annotations

import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from typing import Any, Final

import pytest
from lightkube.models.meta_v1 import ObjectMeta
from lightkube.resources.apps_v1 import Deployment, ReplicaSet
from lightkube.resources.batch_v1 import CronJob, CronJobStatus, Job
from lightkube.resources.core_v1 import Namespace, Node, Pod

from honeydue.clients.kubernetes.client import NAME, NAMESPACE, path
from honeydue.clients.kubernetes.cluster import Cluster
from honeydue.clients.kubernetes.objects import filled, label
from honeydue.config.versions import DATABASE_IMAGES
from honeydue.errors import OpsError
from honeydue.local.waiting import no_report
from honeydue.production.kubernetes.manifests import labels
from honeydue.release.workloads import old_workloads, rollout
from tests.support.cluster_objects import until
from tests.support.sample import read_services

pytestmark = pytest.mark.gate

IMAGE: Final = DATABASE_IMAGES["restic"]
ROLLING: Final = {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}}
SECURITY: Final = {
    "allowPrivilegeEscalation": False,
    "capabilities": {"drop": ["ALL"]},
    "runAsNonRoot": True,
    "seccompProfile": {"type": "RuntimeDefault"},
}


@pytest.fixture
def cluster(kubeconfig: str) -> Iterator[Cluster]:
    cluster = Cluster(kubeconfig)
    cluster.request("POST", path(Namespace), {"metadata": {"name": NAMESPACE}}, also_ok=(409,))
    yield cluster
    for kind in (Deployment, CronJob, Job, Pod):
        cluster.request("DELETE", f"{path(kind)}?labelSelector=old_workloads&gracePeriodSeconds=0")


def create(cluster: Cluster, name: str, schedule: str = "", **pod: Any) -> None:
    """Create a singleton, or with a schedule a CronJob."""
    about = {"labels": {**labels(name), "old_workloads": "test"}}
    pod["containers"] = [{"name": name, "image": IMAGE, "securityContext": SECURITY}]
    pod["restartPolicy"] = "Never" if schedule else "Always"
    spec: dict[str, Any] = {"template": {"metadata": about, "spec": pod}}
    if schedule:
        job = {"metadata": about, "spec": spec}
        spec = {"schedule": schedule, "timeZone": "Etc/UTC", "jobTemplate": job}
    else:
        spec |= {"selector": {"matchLabels": {NAME: name}}, "strategy": {"type": "Recreate"}}
    manifest = {"metadata": {**about, "name": name}, "spec": spec}
    cluster.request("POST", path(CronJob if schedule else Deployment), manifest)


def stop_predecessors(cluster: Cluster, name: str, *kept: str, **fields: Any) -> None:
    services, _ = read_services(
        {service: {"image": IMAGE, **fields} for service in (name, *kept)}, "", ""
    )
    old = old_workloads.find_predecessors(cluster, services[name], services)
    old_workloads.stop_predecessors(cluster, services[name], old, no_report)


def names(cluster: Cluster, kind: type[Pod | Job]) -> set[str]:
    items: list[Any] = cluster.all(kind, labels={"old_workloads": None})
    return {label(item) for item in items}


def test_a_renamed_singleton_stops_before_the_new_one_starts(cluster: Cluster) -> None:
    for name in ("mailer", "clock"):
        create(cluster, name)
        rollout.wait(cluster, name, no_report)
    stop_predecessors(cluster, "clock", singleton=True)
    assert names(cluster, Pod) == {"mailer", "clock"}, "one that runs replaces no other"
    stop_predecessors(cluster, "sender", "clock", singleton=True)
    running = cluster.all(Pod, labels={"old_workloads": None}, fields={"status.phase": "Running"})
    assert list(map(label, running)) == ["clock"]


def test_a_singleton_that_is_pinned_to_a_lost_node_gets_no_successor(cluster: Cluster) -> None:
    cluster.create(Node(metadata=ObjectMeta(name="lost")))
    try:
        for_ever = {"key": "node.kubernetes.io/unreachable", "operator": "Exists"}
        create(cluster, "stranded", nodeName="lost", tolerations=[for_ever])
        until(lambda: "stranded" in names(cluster, Pod))
        for _ in range(2):
            with pytest.raises(OpsError, match="lost is not Ready and still has a pod of stranded"):
                stop_predecessors(cluster, "sender", singleton=True)
    finally:
        cluster.delete(Node, "lost")


def test_a_stalled_rollout_fails_at_its_deadline(cluster: Cluster) -> None:
    create(cluster, "unplaced", schedulerName="nobody", terminationGracePeriodSeconds=1)
    cluster.patch(Deployment, "unplaced", spec={"progressDeadlineSeconds": 1})
    with pytest.raises(OpsError, match="no progress for 2 seconds"):
        rollout.wait(cluster, "unplaced", no_report)


@pytest.mark.parametrize(
    ("name", "scheduler", "paused", "started"),
    [("back", "earlier", False, 3), ("paused", "earlier", True, 0), ("untried", "other", False, 1)],
)
def test_only_rolled_back_pods_start_together_and_never_displace_serving_pods(
    cluster: Cluster, name: str, scheduler: str, paused: bool, started: int
) -> None:
    """Only the default scheduler exists, so the pods of the others never get ready."""

    def sizes(**change: Any) -> dict[str | None, int | None]:
        cluster.patch(Deployment, name, spec=change)
        live = rollout.wait_until_observed(cluster, name, no_report)
        if "paused" in change:
            rollout.start_all_pods(cluster, live)
        time.sleep(1.5)  # The controller could revert it, and timestamps have whole seconds.
        specs = [
            filled(replica_set.spec) for replica_set in cluster.all(ReplicaSet, labels={NAME: name})
        ]
        return {filled(filled(spec.template).spec).schedulerName: spec.replicas for spec in specs}

    create(cluster, name, schedulerName="earlier")
    sizes(replicas=3, strategy=ROLLING)
    sizes(template={"spec": {"schedulerName": "default-scheduler"}})
    rollout.wait(cluster, name, no_report)
    after = sizes(template={"spec": {"schedulerName": scheduler}}, paused=paused)
    assert (after["default-scheduler"], after[scheduler]) == (3, started)
    assert sizes(replicas=1)["default-scheduler"]


def test_a_schedule_change_does_not_rerun_a_job(cluster: Cluster) -> None:
    ran, wanted = (datetime.now(UTC) - timedelta(minutes=ago) for ago in (2, 1))
    schedule = f"{wanted:%M %H} * * *"
    for name in ("digest", "unguarded"):
        create(cluster, name, f"{ran:%M %H} * * *")
        status = {"lastScheduleTime": f"{ran:%Y-%m-%dT%H:%M:00Z}"}
        cluster.patch(CronJobStatus, name, status=status)
    stop_predecessors(cluster, "digest", schedule=schedule)
    for name in ("digest", "unguarded"):
        cluster.patch(CronJob, name, spec={"schedule": schedule})
        cluster.patch(CronJob, name, metadata={"annotations": {"any": "later deploy"}})
    until(lambda: "unguarded" in names(cluster, Job))
    time.sleep(1)
    assert "digest" not in names(cluster, Job)

    stop_predecessors(cluster, "renamed", "unguarded", schedule=schedule)
    assert filled(cluster.get(CronJob, "digest").spec).suspend
    assert not filled(cluster.get(CronJob, "unguarded").spec).suspend


def test_a_policy_and_a_callee_are_kept_until_the_last_old_pod_exits(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    create(cluster, "callee")
    rollout.wait(cluster, "callee", no_report)
    removed = [cluster.request("GET", path(Deployment, "callee")).json]
    about = {"namespace": NAMESPACE, "labels": labels("caller")}
    removed.append({"kind": "NetworkPolicy", "metadata": about})
    # A simulated Job finishes immediately, so this one exists only in mocked responses.
    (job,) = jobs = cluster.all(Pod, labels={NAME: "callee"})
    job.metadata = ObjectMeta(name="job", uid="job", labels=labels("caller.run"))
    filled(job.spec).restartPolicy = "Never"
    listed = cluster.all

    def with_jobs(kind: Any, **by: Any) -> Any:
        if kind is Pod:
            return listed(kind, **by) + jobs
        return listed(kind, **by)

    monkeypatch.setattr(cluster, "all", with_jobs)
    lines: list[str] = []
    with ThreadPoolExecutor() as pool:
        retired = pool.submit(old_workloads.retire, cluster, removed, {}, lines.append)
        until(lambda: bool(lines))
        replicas = filled(cluster.get(Deployment, "callee").spec).replicas
        jobs.clear()
        retired.result()
    assert (replicas, filled(cluster.get(Deployment, "callee").spec).replicas) == (1, 0)
