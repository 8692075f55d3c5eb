"""The rows with a `schedule`: when each last succeeded, and whether it fails or has stopped."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import Final

from cronsim import CronSim, CronSimError

from honeydue.clients import jobs
from honeydue.clients.cluster import Cluster
from honeydue.clients.diagnosis import Finding, is_ours, moment
from honeydue.clients.durations import ago
from honeydue.clients.kubernetes import NAMESPACE, Object, dig, is_true, name_of
from honeydue.clients.log_lines import last_log_lines, masking
from honeydue.config.services import Table

Objects = Mapping[str, Sequence[Object]]
LATE: Final = timedelta(minutes=10)
"""A run that has not begun so long after its time was missed."""
_KUBECTL: Final = f"kubectl -n {NAMESPACE}"


def overview(table: Table, objects: Objects) -> Iterator[tuple[str, str]]:
    """Row, and `succeeded 5 h ago, next at 03:00 UTC`."""
    for name, cron_job in _cron_jobs(table, objects).items():
        last = moment(dig(cron_job, "status", "lastSuccessfulTime"))
        text = f"succeeded {ago(last)}" if last else "has not succeeded yet"
        if dig(cron_job, "spec", "suspend"):
            yield name, f"{text}, suspended"
        else:
            yield name, f"{text}, next on {_due(cron_job, datetime.now(UTC)):%d %b at %H:%M} UTC"


def check(table: Table, objects: Objects, cluster: Cluster) -> Iterator[Finding]:
    for name, cron_job in _cron_jobs(table, objects).items():
        runs = [job for job in objects["Job"] if jobs.label_of(job) == name and is_ours(job)]
        runs.sort(key=lambda job: job["metadata"]["creationTimestamp"])
        ended = [job for job in runs if jobs.has_ended(job)]
        if ended and is_true(ended[-1], "Failed"):
            yield _failed(name, ended[-1], cluster)
        elif finding := _stopped(cron_job, [job for job in runs if job not in ended]):
            yield finding


def _cron_jobs(table: Table, objects: Objects) -> dict[str, Object]:
    own = filter(is_ours, objects["CronJob"])
    rows = {name_of(cron_job): cron_job for cron_job in own if name_of(cron_job) in table}
    return {name: rows[name] for name in rows if _has_a_next_run(rows[name])}


def _has_a_next_run(cron_job: Object) -> bool:
    """Another schedule was set by hand, and the check for changes by hand reports it."""
    try:
        _due(cron_job, datetime.now(UTC))
    except (CronSimError, StopIteration):
        return False
    return True


def _due(cron_job: Object, after: datetime) -> datetime:
    return next(CronSim(cron_job["spec"]["schedule"], after))


def _failed(name: str, job: Object, cluster: Cluster) -> Finding:
    mask, pods = masking(cluster), jobs.pods_of(cluster, name_of(job))
    began = datetime.fromisoformat(job["metadata"]["creationTimestamp"])
    cause = f"its last run, {ago(began)}, {jobs.outcome(pods, mask)}"
    again = f"{_KUBECTL} create job --from=cronjob/{name} {name}-{datetime.now(UTC):%m%d-%H%M%S}"
    log = tuple(line for pod in pods for line in last_log_lines(cluster, name_of(pod), mask))
    return Finding(name, "job failed", "", cause, again, log=log)


def _stopped(cron_job: Object, active: Sequence[Object]) -> Finding | None:
    """A suspended CronJob is left to the check for changes by hand."""
    name, created = name_of(cron_job), cron_job["metadata"]["creationTimestamp"]
    # A schedule that was changed may name a time that has passed under the old one.
    writers = cron_job["metadata"].get("managedFields", ())
    changes = [writer["time"] for writer in writers if writer.get("subresource") != "status"]
    since = max(dig(cron_job, "status", "lastScheduleTime") or created, *changes, created)
    due = _due(cron_job, datetime.fromisoformat(since))
    if dig(cron_job, "spec", "suspend") or datetime.now(UTC) < due + LATE:
        return None
    cause = f"it has missed its run of {due:%d %b, %H:%M} UTC"
    if not active:
        return Finding(name, "job has stopped", "", cause, f"{_KUBECTL} describe cronjob {name}")
    cause += f", because {name_of(active[0])} has not ended"
    return Finding(
        name, "job has stopped", "", cause, f"{_KUBECTL} delete job {name_of(active[0])}"
    )
