"""Test the rule that decides whether a scheduled job, such as the backup, has failed."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import Any, Final

import pytest

from honeydue.advice import format_fix
from honeydue.clients.kubernetes.client import NAME
from honeydue.health.findings import Finding
from honeydue.health.jobs import job_problem

DUE: Final = datetime(2027, 1, 10, 3, tzinfo=UTC)


def about(name: str, days_ago: int) -> dict[str, Any]:
    return {"name": name, "creationTimestamp": (DUE - timedelta(days=days_ago)).isoformat()}


def backup(*, last_run: int = 0, suspend: bool = False) -> dict[str, Any]:
    return {
        "metadata": about("backup", 99),
        "spec": {"schedule": "0 3 * * *", "suspend": suspend},
        "status": {"lastScheduleTime": (DUE - timedelta(days=last_run)).isoformat()},
    }


def job(days_ago: int, result: str = "", owner: str = "backup") -> dict[str, Any]:
    owners = {"labels": {NAME: "database"}, "ownerReferences": [{"name": owner}]}
    conditions = [{"type": result or "Failed", "status": "True" if result else "False"}]
    return {
        "metadata": about(f"{owner}-{days_ago}", days_ago) | owners,
        "status": {"conditions": conditions},
    }


@pytest.mark.parametrize(
    ("jobs", "has_failed"),
    [
        ([job(0, "Failed"), job(1, "Complete")], True),
        ([job(0, "Complete"), job(1, "Failed")], False),
        ([job(0), job(1, "Failed")], True),
        ([job(0), job(1, "Complete")], False),
        ([job(0, "Complete", "verify"), job(1, "Failed")], True),
        ([job(0, "Failed", "verify"), job(1, "Complete")], False),
    ],
)
def test_only_a_jobs_own_last_finished_run_decides(jobs: list[Any], has_failed: bool) -> None:
    assert bool(job_problem(backup(), jobs, DUE + timedelta(hours=1))) == has_failed


def test_a_run_counts_as_missed_after_a_delay_unless_the_job_is_suspended() -> None:
    assert not job_problem(backup(last_run=1), [], DUE + timedelta(minutes=5))
    assert job_problem(backup(last_run=1), [], DUE + timedelta(minutes=15))
    assert not job_problem(backup(last_run=1, suspend=True), [], DUE + timedelta(minutes=15))


@pytest.mark.parametrize("is_manual", [False, True])
def test_a_deploy_does_not_hide_a_run_that_hangs(is_manual: bool) -> None:
    cron_job = backup(last_run=4 if is_manual else 3)
    deployed = DUE + timedelta(hours=1)
    cron_job["metadata"]["managedFields"] = [{"manager": "pulumi", "time": deployed.isoformat()}]
    problem = job_problem(cron_job, [job(3)], deployed + timedelta(minutes=1))
    assert problem
    assert "backup-3 has not finished" in problem.cause
    assert not job_problem(cron_job, [job(0)], deployed + timedelta(minutes=1))
    assert not job_problem(cron_job, [], deployed + timedelta(minutes=1)), "a new schedule"


def restore_test(name: str) -> dict[str, Any]:
    return backup() | {"metadata": about(name, 99) | {"labels": {NAME: "database"}}}


def run_by_ops(name: str, days_ago: int, result: str) -> dict[str, Any]:
    """Return the Job of `ops database verify`, which has no owner."""
    metadata = about(f"{name}-now", days_ago) | {"labels": {NAME: "database"}}
    return job(days_ago, result) | {"metadata": metadata}


@pytest.mark.parametrize("name", ["database-verify", "database-verify-dsn-1a2b3c"])
@pytest.mark.parametrize(
    ("reason", "symptom"),
    [("PodFailurePolicy", "lost rows"), ("BackoffLimitExceeded", "job failed")],
)
def test_a_failed_restore_test_warns_until_the_command_that_it_names_has_succeeded(
    name: str, reason: str, symptom: str
) -> None:
    failed = job(2, "Failed", name)
    failed["status"]["conditions"][0]["reason"] = reason

    def problem_with(*others: dict[str, Any]) -> Finding | None:
        return job_problem(restore_test(name), [failed, *others], DUE + timedelta(hours=1))

    problem = problem_with()
    assert problem
    assert (problem.symptom, problem.critical) == (symptom, False)
    assert format_fix(problem.fix).endswith("ops database verify")
    assert problem_with(run_by_ops(name, 3, "Complete"))
    assert problem_with(run_by_ops(name, 1, "Failed"))
    assert problem_with(run_by_ops("database-verify-other", 1, "Complete"))
    assert not problem_with(run_by_ops(name, 1, "Complete"))
