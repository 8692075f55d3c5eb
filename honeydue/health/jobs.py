"""Whether a scheduled job has failed, or missed a run."""

from collections.abc import Iterable, Sequence
from datetime import datetime, timedelta
from typing import Final

from honeydue import suggest
from honeydue.health.findings import Finding, warning_about
from honeydue.health.objects import Json, created, has_condition, last_edited, service_of

LATE: Final = timedelta(minutes=10)
"""A CronJob run counts as missed if it has not started this long after its scheduled time."""


def runs_of(cron_job: Json, jobs: Iterable[Json]) -> list[Json]:
    """Return the CronJob's Jobs, oldest first."""
    name = cron_job["metadata"]["name"]

    def is_a_run(job: Json) -> bool:
        owners = [owner["name"] for owner in job["metadata"].get("ownerReferences") or ()]
        return name in (service_of(job), *owners)

    return sorted(filter(is_a_run, jobs), key=created)


def job_problem(cron_job: Json, jobs: Iterable[Json], now: datetime) -> Finding | None:
    """Warn of a CronJob whose last run failed, or that has missed a run, unless it is suspended."""
    if cron_job["spec"].get("suspend"):
        return None
    name, runs = cron_job["metadata"]["name"], runs_of(cron_job, jobs)
    ended = [job for job in runs if has_condition(job, "Complete") or has_condition(job, "Failed")]
    if ended and has_condition(ended[-1], "Failed"):
        cause = f"its last run, on {created(ended[-1]):%d %b at %H:%M} UTC, failed"
        retry = suggest.kubectl(f"create job --from=cronjob/{name} {name}-{now:%m%d-%H%M%S}")
        return warning_about(name, "job failed", cause, retry)
    return _find_missed_run(cron_job, [job for job in runs if job not in ended], now)


def _find_missed_run(cron_job: Json, active: Sequence[Json], now: datetime) -> Finding | None:
    """Warn if the next scheduled run is overdue by LATE, and blame the oldest `active` Job."""
    from cronsim import CronSim  # noqa: PLC0415 - the other rules need only the standard library

    name, spec = cron_job["metadata"]["name"], cron_job["spec"]
    # A new schedule can include times that have already passed. But each deploy is an edit too,
    # which must not hide a run that hangs.
    since = created(active[0]) if active else last_edited(cron_job)
    if scheduled := cron_job["status"].get("lastScheduleTime"):
        since = max(since, datetime.fromisoformat(scheduled))
    due = next(CronSim(spec["schedule"], since))
    if now < due + LATE:
        return None
    cause = f"it missed the run scheduled for {due:%d %b, %H:%M} UTC"
    fix = suggest.kubectl(f"describe cronjob {name}")
    if active:
        stuck = active[0]["metadata"]["name"]
        cause += f", because {stuck} has not finished"
        fix = suggest.kubectl(f"delete job {stuck}")
    return warning_about(name, "job has stopped", cause, fix)
