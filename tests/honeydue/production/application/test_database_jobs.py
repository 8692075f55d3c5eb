"""The CronJobs that back up, verify and restore the database."""

from __future__ import annotations

import pytest

from honeydue.release.workloads.database_runs import Exit
from tests.support import sample
from tests.support.declared import declared
from tests.support.fake_workloads import BACKUPS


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


@pytest.mark.parametrize(
    ("settings", "disk", "memory"),
    [({}, "30Gi", "512Mi"), ({"disk": "50Gi", "memory": "1Gi"}, "50Gi", "1Gi")],
)
def test_every_job_gets_the_disk_and_the_memory_of_the_settings(
    settings: dict[str, str], disk: str, memory: str
) -> None:
    changes = [sample.config(f"database.backups.{key}", size) for key, size in settings.items()]
    jobs = declared(*changes).all("CronJob")
    assert len(jobs) == 3
    for job in jobs:
        pod = job.inputs["spec"]["jobTemplate"]["spec"]["template"]["spec"]
        assert {"name": "tmp", "emptyDir": {"sizeLimit": disk}} in pod["volumes"]
        for container in (*pod["initContainers"], *pod["containers"]):
            resources = container["resources"]
            assert resources["requests"]["memory"] == resources["limits"]["memory"] == memory


@pytest.mark.parametrize("key", ["disk", "memory"])
def test_a_size_without_its_unit_is_refused(key: str) -> None:
    """Kubernetes would read it as bytes."""
    backups = sample.config("database.backups", BACKUPS | {key: 50})
    (problem,) = sample.problems(backups)
    assert f"database.backups.{key}" in str(problem)
    assert "a size with its unit" in str(problem)


def test_only_lost_rows_fail_a_job_by_its_policy() -> None:
    """The heartbeat takes the reason `PodFailurePolicy` for lost rows."""
    rules = {}
    for job in declared().all("CronJob"):
        if policy := job.inputs["spec"]["jobTemplate"]["spec"].get("podFailurePolicy"):
            rules[job.name] = policy["rules"]
    codes = {"containerName": "record", "operator": "In", "values": [Exit.LOST_ROWS]}
    assert rules == {"database-verify": [{"action": "FailJob", "onExitCodes": codes}]}


def test_each_restore_test_gets_only_its_own_tables_that_may_shrink() -> None:
    listed = ["codes", "auth.a:$(b)", "PARTNER_URL:sessions", "REMOVED_URL:tokens"]
    recording = declared(
        sample.config("secrets.PARTNER_URL", "postgres://partner:password@db.partner.net/partner"),
        sample.config("database.others", {"PARTNER_URL": True}),
        sample.config("database.backups.mayShrink", listed),
    )
    given = {}
    for job in recording.all("CronJob"):
        pod = job.inputs["spec"]["jobTemplate"]["spec"]["template"]["spec"]
        for container in (*pod["initContainers"], *pod["containers"]):
            variables = {entry["name"]: entry["value"] for entry in container["env"]}
            if "MAY_SHRINK" in variables:
                given[job.name, container["name"]] = variables["MAY_SHRINK"]
    assert given == {
        ("database-verify", "test"): "codes\nauth.a:$$(b)",
        ("database-verify.PARTNER_URL", "test"): "sessions",
    }
