"""Test which workloads old_workloads.py stops, and which it leaves running.

test_old_workloads.py tests the same module with real controllers.
"""

from __future__ import annotations

from typing import Any, Final

import pytest
from lightkube.resources.apps_v1 import Deployment
from lightkube.resources.batch_v1 import CronJob
from lightkube.resources.core_v1 import Pod

from honeydue.clients.kubernetes.client import NAMESPACE, Manifest
from honeydue.config.models.services import Services
from honeydue.errors import OpsError
from honeydue.local.waiting import no_report
from honeydue.production.kubernetes.manifests import labels
from honeydue.release.workloads import old_workloads, rollout
from tests.support.fake_api import FakeApi
from tests.support.sample import FOREIGN, read_services

NIGHTLY: Final = "0 3 * * *"
SINGLETON: Final = {"singleton": True}
SCHEDULED: Final = {"schedule": NIGHTLY}
PART_OF_THE_LABELS: Final = [
    {"app.kubernetes.io/part-of": "honeydue"},
    {"app.kubernetes.io/managed-by": "pulumi"},
]


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> FakeApi:
    cluster = FakeApi()
    cluster.own_the_clock(monkeypatch, rollout)
    return cluster


def add_deployment(cluster: FakeApi, name: str, strategy: str = "Recreate") -> Manifest:
    spec = {"replicas": 1, "strategy": {"type": strategy}}
    return cluster.add(Deployment, name, metadata={"labels": labels(name)}, spec=spec)


def add_cron_job(cluster: FakeApi, name: str, **spec: Any) -> Manifest:
    return cluster.add(CronJob, name, metadata={"labels": labels(name)}, spec=SCHEDULED | spec)


def services(**given: Any) -> Services:
    config = {name: {"image": FOREIGN, **fields} for name, fields in given.items()}
    return read_services(config, "", "")[0]


def deploy(cluster: FakeApi, new: Any, **others: Any) -> set[str]:
    """Prepare the rollout of the service `new`. Return the names of the changed objects."""
    declared, before = services(new=new, **others), cluster.snapshot()
    old = old_workloads.find_predecessors(cluster, declared["new"], declared)
    old_workloads.stop_predecessors(cluster, declared["new"], old, no_report)
    return cluster.changed_since(before)


# --- renamed services ---


def test_a_new_singleton_stops_only_the_singletons_that_it_may_replace(cluster: FakeApi) -> None:
    for name in ("removed", "scaled", "kept", "redis"):
        add_deployment(cluster, name)
    add_deployment(cluster, "api", "RollingUpdate")
    add_cron_job(cluster, "cleanup")
    for number, foreign in enumerate(PART_OF_THE_LABELS):
        add_deployment(cluster, f"foreign-{number}")["metadata"]["labels"] = foreign
    changed = deploy(cluster, SINGLETON, kept=SINGLETON, scaled={**SINGLETON, "replicas": 0})
    assert changed == {"removed", "scaled"}
    assert cluster.stored(Deployment, "removed")["spec"]["replicas"] == 0


@pytest.mark.parametrize(("replicas", "stopped"), [(1, set()), (0, {"old"})])
def test_a_singleton_that_already_runs_stops_nothing(
    cluster: FakeApi, replicas: int, stopped: set[str]
) -> None:
    add_deployment(cluster, "old")
    add_deployment(cluster, "new")["spec"]["replicas"] = replicas
    assert deploy(cluster, SINGLETON) == stopped


def test_a_renamed_singleton_waits_for_the_old_pod_and_for_no_other(cluster: FakeApi) -> None:
    add_deployment(cluster, "old")
    cluster.add_pod("old-1", "old")
    cluster.add_pod("api-1", "api")
    cluster.later[9] = lambda: cluster.discard(Pod, "old-1")
    deploy(cluster, SINGLETON)
    assert cluster.clock == 9


def test_a_renamed_singleton_does_not_start_while_the_old_pod_may_run_on_a_lost_node(
    cluster: FakeApi,
) -> None:
    add_deployment(cluster, "old")
    cluster.add_pod("old-1", "old", "honeydue-2")
    cluster.lose("honeydue-2")
    with pytest.raises(OpsError, match="honeydue-2"):
        deploy(cluster, SINGLETON)
    assert cluster.names(Pod) == {"old-1"}


def test_a_new_schedule_suspends_only_the_schedules_that_it_may_replace(cluster: FakeApi) -> None:
    for name in ("removed", "kept", "database-backup", "database-verify"):
        add_cron_job(cluster, name)
    add_deployment(cluster, "worker")
    for number, foreign in enumerate(PART_OF_THE_LABELS):
        add_cron_job(cluster, f"foreign-{number}")["metadata"]["labels"] = foreign
    assert deploy(cluster, {**SCHEDULED, "suspend": True}, kept=SCHEDULED) == set()
    assert deploy(cluster, SCHEDULED, kept=SCHEDULED) == {"removed"}
    assert cluster.stored(CronJob, "removed")["spec"]["suspend"]


def test_an_unchanged_schedule_changes_nothing(cluster: FakeApi) -> None:
    add_cron_job(cluster, "old")
    add_cron_job(cluster, "new")
    assert deploy(cluster, SCHEDULED) == set()


@pytest.mark.parametrize("earlier", [{"schedule": "0 4 * * *"}, {"suspend": True}])
def test_a_changed_or_resumed_schedule_does_not_catch_up(cluster: FakeApi, earlier: Any) -> None:
    cron_job = add_cron_job(cluster, "new", **earlier)
    deploy(cluster, SCHEDULED)
    assert cron_job["status"]["lastScheduleTime"] > cron_job["metadata"]["creationTimestamp"]


# --- removed services ---


def removed(kind: str, name: str, namespace: str = NAMESPACE) -> Manifest:
    about = {"name": name, "namespace": namespace, "labels": labels(name)}
    return {"kind": kind, "metadata": about}


def test_only_removed_workloads_are_stopped_and_none_is_deleted(cluster: FakeApi) -> None:
    for name in ("web", "api", "heartbeat"):
        add_deployment(cluster, name)
    for name in ("digest", "cleanup"):
        add_cron_job(cluster, name)
    before = cluster.snapshot()
    objects = [
        *(removed("Deployment", "web"), removed("CronJob", "digest")),
        *(removed("Service", "api"), removed("NetworkPolicy", "cleanup")),
        *(removed("Deployment", "missing"), removed("CronJob", "missing")),
        removed("Deployment", "heartbeat", "another-namespace"),
    ]
    old_workloads.retire(cluster, objects, {}, no_report)
    assert cluster.changed_since(before) == {"web", "digest"}
    assert cluster.stored(Deployment, "web")["spec"]["replicas"] == 0
    assert cluster.stored(CronJob, "digest")["spec"]["suspend"]


def test_a_removed_caller_stops_before_the_service_that_it_calls(cluster: FakeApi) -> None:
    old = services(a={"port": 80}, b={"calls": ["c"]}, c={"port": 80, "calls": ["a"]})
    objects = [add_deployment(cluster, name) for name in old]
    old_workloads.retire(cluster, objects, old, no_report)
    assert [path.partition("?")[0][-1] for _, path, _ in cluster.requests] == ["b", "c", "a"]


@pytest.mark.parametrize(
    ("service", "pod"),
    [
        ("caller", {"spec": {"restartPolicy": "Never"}}),
        ("caller.run", {"spec": {"restartPolicy": "Never"}}),
        ("api", {"metadata": {"deletionTimestamp": "2027-01-01T00:00:00Z"}}),
    ],
)
def test_nothing_is_stopped_while_an_old_pod_may_need_it(
    cluster: FakeApi, service: str, pod: Any
) -> None:
    objects = [add_deployment(cluster, "callee"), removed("NetworkPolicy", "caller")]
    cluster.add_pod("old", service, **pod)
    cluster.later[3] = lambda: cluster.skip(2 * old_workloads.JOB_SECONDS)
    with pytest.raises(OpsError):
        old_workloads.retire(cluster, objects, {}, no_report)
    assert cluster.requests == []


def test_current_finished_and_lost_pods_do_not_delay_a_removal(cluster: FakeApi) -> None:
    once = {"restartPolicy": "Never"}
    cluster.add_pod("current", "caller")
    cluster.add_pod("unrelated", "cleanup", spec=once)
    cluster.add_pod("finished", "caller", spec=once, status={"phase": "Succeeded"})
    cluster.add_pod("lost", "caller", "honeydue-2", spec=once)
    cluster.lose("honeydue-2")
    old_workloads.retire(cluster, [removed("NetworkPolicy", "caller")], {}, no_report)
    assert cluster.clock == 0
