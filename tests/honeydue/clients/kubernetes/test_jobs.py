"""Test that a running migration is awaited, and never deleted."""

from __future__ import annotations

import pytest
from lightkube.resources.batch_v1 import Job
from lightkube.resources.core_v1 import Pod

from honeydue.clients.kubernetes import jobs
from honeydue.clients.kubernetes.client import NAME, Manifest
from honeydue.errors import OpsError
from honeydue.local.waiting import no_report
from tests.support.fake_api import FakeApi, finish


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> FakeApi:
    cluster = FakeApi()
    cluster.own_the_clock(monkeypatch)
    return cluster


def add_job(cluster: FakeApi, service: str, phase: str = "") -> Manifest:
    job = cluster.add(Job, service, metadata={"labels": {NAME: service}})
    if phase:
        cluster.add_pod_of(job, phase=phase)
    return job


@pytest.mark.parametrize("phase", ["Running", "Unknown", "Succeeded"])
def test_a_started_migration_is_awaited_however_long_it_takes(cluster: FakeApi, phase: str) -> None:
    job = add_job(cluster, "api-pre-deploy", phase)
    labels = cluster.stored(Pod, "api-pre-deploy-pod")["metadata"]["labels"]
    cluster.add(Pod, "replacement", metadata={"labels": labels}, status={"phase": "Pending"})
    week = 7 * 24 * 3600
    cluster.later = {3: lambda: cluster.skip(week), week + 9: lambda: finish(job, "Complete")}
    jobs.wait_for_pre_deploy(cluster, no_report)
    assert cluster.clock > week + 6
    assert cluster.requests == []


def test_only_migrations_that_have_not_started_are_deleted_with_their_pods(
    cluster: FakeApi,
) -> None:
    add_job(cluster, "api-pre-deploy", "Pending")
    add_job(cluster, "web-pre-deploy")
    finish(add_job(cluster, "failed-pre-deploy"), "Failed")
    finish(add_job(cluster, "complete-pre-deploy"), "Complete")
    add_job(cluster, "database", "Pending")
    add_job(cluster, "cleanup", "Running")
    jobs.wait_for_pre_deploy(cluster, no_report)
    assert cluster.names(Job) == {"failed-pre-deploy", "complete-pre-deploy", "database", "cleanup"}
    assert cluster.names(Pod) == {"database-pod", "cleanup-pod"}
    assert cluster.clock == 0


def test_a_migration_is_kept_if_its_pods_cannot_be_listed(cluster: FakeApi) -> None:
    add_job(cluster, "api-pre-deploy", "Running")
    cluster.forbidden.add("pods")
    with pytest.raises(OpsError):
        jobs.wait_for_pre_deploy(cluster, no_report)
    assert cluster.requests == []


def test_deleting_a_job_spares_a_newer_one_with_the_same_name(cluster: FakeApi) -> None:
    add_job(cluster, "api-pre-deploy")
    old = cluster.get(Job, "api-pre-deploy")
    add_job(cluster, "api-pre-deploy", "Running")
    jobs.delete(cluster, old)
    assert cluster.names(Job) == {"api-pre-deploy"}


def test_a_rejected_deletion_is_an_error(cluster: FakeApi) -> None:
    add_job(cluster, "api-pre-deploy")
    job = cluster.get(Job, "api-pre-deploy")
    cluster.forbidden.add("jobs")
    with pytest.raises(OpsError):
        jobs.delete(cluster, job)
