"""The rows with a `schedule`: when each last succeeded, and whether it fails or has stopped."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import UTC, datetime, timedelta
from itertools import filterfalse
from typing import Final

from cronsim import CronSim, CronSimError
from lightkube.resources.batch_v1 import CronJob, Job

from honeydue.clients import jobs
from honeydue.clients.cluster import Cluster
from honeydue.clients.diagnosis import Finding, Objects
from honeydue.clients.durations import ago
from honeydue.clients.kubernetes import NAMESPACE
from honeydue.clients.log_lines import last_log_lines, masking
from honeydue.clients.objects import created, filled, is_true, label, metadata, name_of
from honeydue.config.services import Table

LATE: Final = timedelta(minutes=10)
"""A run that has not begun so long after its time was missed."""
_KUBECTL: Final = f"kubectl -n {NAMESPACE}"


def overview(table: Table, objects: Objects) -> Iterator[tuple[str, str]]:
    """Row, and `succeeded 5 h ago, next at 03:00 UTC`."""
    for name, cron_job in _cron_jobs(table, objects).items():
        last = filled(cron_job.status).lastSuccessfulTime
        text = f"succeeded {ago(last)}" if last else "has not succeeded yet"
        if filled(cron_job.spec).suspend:
            yield name, f"{text}, suspended"
        else:
            yield name, f"{text}, next on {_due(cron_job, datetime.now(UTC)):%d %b at %H:%M} UTC"


def check(table: Table, objects: Objects, cluster: Cluster) -> Iterator[Finding]:
    for name, cron_job in _cron_jobs(table, objects).items():
        runs = sorted((job for job in objects.jobs if label(job) == name), key=created)
        ended = [*filter(jobs.has_ended, runs)]
        if ended and is_true(ended[-1], "Failed"):
            yield _failed(name, ended[-1], cluster)
        elif finding := _stopped(cron_job, [*filterfalse(jobs.has_ended, runs)]):
            yield finding


def _cron_jobs(table: Table, objects: Objects) -> dict[str, CronJob]:
    live = {name_of(cron_job): cron_job for cron_job in objects.cron_jobs}
    return {name: live[name] for name in live if name in table and _has_a_next_run(live[name])}


def _has_a_next_run(cron_job: CronJob) -> bool:
    """Another schedule was set by hand, and the check for changes by hand reports it."""
    try:
        _due(cron_job, datetime.now(UTC))
    except (CronSimError, StopIteration):
        return False
    return True


def _due(cron_job: CronJob, after: datetime) -> datetime:
    return next(CronSim(filled(cron_job.spec).schedule, after))


def _failed(name: str, job: Job, cluster: Cluster) -> Finding:
    mask = masking(cluster)
    pods = jobs.pods_of(cluster, job)
    cause = f"its last run, {ago(created(job))}, {jobs.outcome(pods, mask)}"
    again = f"{_KUBECTL} create job --from=cronjob/{name} {name}-{datetime.now(UTC):%m%d-%H%M%S}"
    log = tuple(line for pod in pods for line in last_log_lines(cluster, name_of(pod), mask))
    return Finding(name, "job failed", "", cause, again, log=log)


def _stopped(cron_job: CronJob, active: Sequence[Job]) -> Finding | None:
    """A suspended CronJob is left to the check for changes by hand."""
    name = name_of(cron_job)
    # A schedule that was changed may name a time that has passed under the old one.
    writers = metadata(cron_job).managedFields or ()
    changes = [writer.time for writer in writers if writer.subresource != "status"]
    times = [created(cron_job), filled(cron_job.status).lastScheduleTime, *changes]
    due = _due(cron_job, max(filter(None, times)))
    if filled(cron_job.spec).suspend or datetime.now(UTC) < due + LATE:
        return None
    cause = f"it has missed its run of {due:%d %b, %H:%M} UTC"
    if not active:
        return Finding(name, "job has stopped", "", cause, f"{_KUBECTL} describe cronjob {name}")
    cause += f", because {name_of(active[0])} has not ended"
    return Finding(
        name, "job has stopped", "", cause, f"{_KUBECTL} delete job {name_of(active[0])}"
    )
