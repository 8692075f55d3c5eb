"""The CronJobs that back up, verify and restore the database."""

from __future__ import annotations

from tests.support.declared import declared


def test_only_one_pod_at_a_time_can_write_to_the_backups() -> None:
    """database.sh relies on this when it removes the locks that it finds."""
    quota = declared().one("ResourceQuota").inputs["spec"]
    (scope,) = quota["scopeSelector"]["matchExpressions"]
    assert quota["hard"] == {"pods": "1"}
    assert (scope["scopeName"], scope["operator"]) == ("PriorityClass", "In")
    limited = set()
    for job in declared().all("CronJob"):
        pod = job.inputs["spec"]["jobTemplate"]["spec"]["template"]["spec"]
        if pod["priorityClassName"] in scope["values"]:
            limited.add(job.name)
    assert limited == {"database-backup", "database-verify"}


def test_backups_are_taken_and_verified_on_schedule_but_never_restored() -> None:
    jobs = {job.name: job.inputs["spec"]["suspend"] for job in declared().all("CronJob")}
    assert not jobs["database-backup"]
    assert not jobs["database-verify"]
    assert jobs["database-restore"]
