"""Test the status of scheduled services, and the services config copied to staging."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import Any
from unittest import mock

import pytest
import yaml
from lightkube.resources.batch_v1 import CronJob, Job

from honeydue.diagnostics.diagnosis import Objects
from honeydue.ops.setup import staging
from honeydue.ops.status import schedules
from honeydue.ops.status.readings import Readings
from tests.support import sample, shipped
from tests.support.fake_cluster import FakeCluster, typed


def before(hours: float) -> str:
    return (datetime.now(UTC) - timedelta(hours=hours)).isoformat()


def job(hours: float, condition: str = "") -> dict[str, Any]:
    about = {"name": "cleanup-1", "labels": {"app.kubernetes.io/name": "cleanup"}}
    return {
        "metadata": {**about, "creationTimestamp": before(hours)},
        "status": {"conditions": [{"type": condition, "status": "True"}]},
    }


@pytest.mark.parametrize(
    ("last_run", "jobs", "causes"),
    [
        (0, [job(24, "Failed"), job(0, "Complete")], []),
        (0, [job(24, "Complete"), job(0, "Failed")], ["its last run"]),
        (30, [job(30, "Complete")], ["missed the run"]),
        (30, [job(30)], ["cleanup-1 has not finished"]),
    ],
)
def test_a_job_that_fails_or_has_stopped_is_a_finding(
    last_run: float, jobs: list[Any], causes: list[str]
) -> None:
    cron_job = {
        "metadata": {"name": "cleanup", "creationTimestamp": before(99)},
        "spec": {"schedule": "0 3 * * *"},
        "status": {"lastScheduleTime": before(last_run)},
    }
    objects = Objects(cron_jobs=[typed(CronJob, cron_job)], jobs=[typed(Job, job) for job in jobs])
    readings = Readings(mock.Mock(), cluster=FakeCluster(), objects=objects)
    readings.services = sample.settings(sample.GROWN).services
    findings = schedules.check(readings)
    for finding, cause in zip(findings, causes, strict=True):
        assert cause in finding.cause


def test_staging_gets_the_services_with_its_own_hosts() -> None:
    production = yaml.safe_load(shipped.PRODUCTION.read_text())["config"]
    build = {"path": "../web", "args": {"API": "https://api.myhoneydue.com/v1"}}
    production["honeydue:services"]["web"] = {
        **{"build": build, "port": 80, "replicas": 3, "hosts": ["app.myhoneydue.com"]},
        "environment": {"FROM": "hello@myhoneydue.com"},
    }
    assert staging._derive_settings("staging", production)["honeydue:services"]["web"] == {
        "build": build | {"args": {"API": "https://api-staging.myhoneydue.com/v1"}},
        **{"port": 80, "hosts": ["app"], "environment": {"FROM": "hello@myhoneydue.com"}},
    }
