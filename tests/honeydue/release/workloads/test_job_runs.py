"""Test with a simulated clock that a Job that cannot start is reported and deleted."""

from __future__ import annotations

from typing import Any
from unittest import mock

import pytest
from lightkube.resources.batch_v1 import Job

from honeydue.errors import OpsError
from honeydue.release.workloads import job_runs
from tests.support.fake_cluster import FakeCluster, pod

NO_IMAGE = {"waiting": {"reason": "ImagePullBackOff", "message": "not found"}}
BESIDE_A_SIDECAR = {
    "phase": "Pending",
    "initContainerStatuses": [{"ready": True, "state": {"running": {}}}],
    "containerStatuses": [{"state": NO_IMAGE}],
}


@pytest.mark.parametrize(
    ("status", "expected", "seconds"),
    [(BESIDE_A_SIDECAR, "the image is not in the registry", 26), (None, "fix: ops status", 121)],
)
def test_a_job_that_cannot_start_is_reported_and_deleted(
    status: Any, expected: str, seconds: int
) -> None:
    cluster = FakeCluster()
    cluster.others["jobs/migrate"] = {"metadata": {"name": "migrate", "uid": "1"}}
    if status:
        own = pod("migrate-1", "honeydue-1", **{"batch.kubernetes.io/controller-uid": "1"})
        cluster.pods.append(own | {"status": status})
    clock = mock.Mock(sleep=cluster._sleep, monotonic=lambda: cluster.clock)
    progress = job_runs.follow(cluster, cluster.get(Job, "migrate"), "it", start_seconds=120)
    with mock.patch.object(job_runs, "time", clock), pytest.raises(OpsError, match=expected):
        list(progress)
    assert (cluster.clock, cluster.find(Job, "migrate")) == (seconds, None)
