"""Starts one of the database's jobs now, and follows it (database_jobs.py declares them)."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from lightkube.models.batch_v1 import JobSpec
from lightkube.models.core_v1 import EnvVar
from lightkube.models.meta_v1 import ObjectMeta
from lightkube.resources.batch_v1 import CronJob, Job
from lightkube.resources.core_v1 import Pod, Secret

from honeydue.application import job_runs
from honeydue.application.database_jobs import job_credentials
from honeydue.clients import jobs
from honeydue.clients.cluster import Cluster
from honeydue.clients.log_lines import sanitize
from honeydue.clients.objects import container_statuses, filled, label, name_of, state_of
from honeydue.clients.waiting import Report
from honeydue.config.settings import Settings
from honeydue.errors import OpsError
from honeydue.kubernetes.manifests import DATABASE

BOOK: Final = "docs/book/14-backups-and-restores.md"
START_SECONDS: Final = 120
"""How long the pod of a job may take to begin a step."""
FIXES: Final = (
    ("password authentication failed", "correct the database's password in the settings"),
    ("is a pooler", f"set honeydue:database.directHost: {BOOK}#set-it-up"),
    ("hides rows", "ALTER TABLE … NO FORCE ROW LEVEL SECURITY, or ALTER ROLE … BYPASSRLS"),
    (
        "the dump gave way",
        "if that was a migration, run the same again. If the application does it all the time, "
        "let it DELETE, or let it wait longer: pulumi config set --path "
        "honeydue:database.backups.lockSeconds 600",
    ),
    ("server version mismatch", "make update, then: pulumi up"),
    ("permission denied to create database", "on the server: ALTER ROLE … CREATEDB"),
    ("already exists", "choose another name, or use that one if an earlier run has made it"),
    ("No space left on device", f"a disk is full, of the server or the pod ({BOOK}#sizes)"),
    (
        "does not come back whole",
        "correct the cause of each ERROR, in the server or the present database. To restore it as "
        "far as it goes, add --force to `ops database restore`",
    ),
    ("locale", "take a server with that locale; or, for the server's own, add --force"),
)
"""Words in the log of a failed step → the fix."""


def run(cluster: Cluster, settings: Settings, action: str, report: Report, **variables: str) -> str:
    """Start this job, unless it runs already. Return what its steps said. Raises OpsError."""
    name = f"database-{action}-now"
    cron_job = cluster.find(CronJob, f"database-{action}")
    secrets = job_credentials(settings)
    if not cron_job or not secrets:
        raise OpsError("no backups are set up", f"{BOOK}#set-it-up")
    if last := cluster.find(Job, name):
        if not jobs.has_ended(last):
            report("This job runs already.")
            if _is_for(last, variables):
                return _follow(cluster, last, report)
            with suppress(OpsError):  # It is about another backup, or began before this release.
                _follow(cluster, last, report)
        jobs.delete(cluster, last)
    # The cluster's Secrets may have yesterday's password, so this job gets those of the settings.
    for secret, credentials in secrets.items():
        about = ObjectMeta(name=f"{secret}-{action}")
        cluster.delete(Secret, filled(about.name))
        cluster.create(Secret(metadata=about, stringData=dict(credentials)))
    job = Job(metadata=ObjectMeta(name=name), spec=_spec(cron_job, action, variables))
    return _follow(cluster, cluster.create(job), report)


def back_up(cluster: Cluster, settings: Settings, purpose: str, report: Report) -> str:
    """Take a backup. Return restic's id of it, or "" if the log is unreadable. Raises OpsError."""
    found = re.search(r"\bid=(\w+)", run(cluster, settings, "backup", report, PURPOSE=purpose))
    return found[1] if found else ""


def _spec(cron_job: CronJob, action: str, variables: Mapping[str, str]) -> JobSpec:
    spec = filled(filled(cron_job.spec).jobTemplate.spec)
    spec.backoffLimit = 0  # Somebody waits, and hears at once why it failed.
    pod = filled(spec.template.spec)
    added = [EnvVar(name=name, value=value) for name, value in variables.items()]
    for container in (*filled(pod.initContainers), *pod.containers):
        container.env = [*filled(container.env), *added]
        for source in container.envFrom or ():
            secret = filled(source.secretRef)
            secret.name = f"{secret.name}-{action}"
    return spec


def _is_for(job: Job, variables: Mapping[str, str]) -> bool:
    container = filled(filled(job.spec).template.spec).containers[0]
    given = {entry.name: entry.value or "" for entry in container.env or ()}
    return variables.items() <= given.items()


def _follow(cluster: Cluster, job: Job, report: Report) -> str:
    """Say when each step begins, and return what the steps have said."""
    is_under_way = partial(_is_under_way, cluster, job, report)
    reported = 0
    title = name_of(job).removesuffix("-now")
    for now in job_runs.follow(
        cluster, job, title, is_under_way=is_under_way, start_seconds=START_SECONDS
    ):
        steps = _begun_steps(now.pods)
        for step in steps[reported:] or steps[-1:]:
            report(f"database: {step}")
        reported = len(steps)
    if now.has_failed:
        raise _failure(cluster, now.pods)
    return _quoted("".join(cluster.log(name_of(now.pods[0]), container=step) for step in steps))


def _is_under_way(cluster: Cluster, own: Job, report: Report, pods: Sequence[Pod]) -> bool:
    """Its steps are init containers, so its pod is Pending while they work."""
    if pods:
        return any(state_of(one).running for pod in pods for one in container_statuses(pod))
    others = [job for job in cluster.all(Job) if label(filled(job.spec).template) == DATABASE]
    is_busy = any(name_of(job) != name_of(own) and filled(job.status).active for job in others)
    if is_busy:
        report("waiting until another backup or test has ended")
    return is_busy


def _begun_steps(pods: Sequence[Pod]) -> list[str]:
    containers = (status for pod in pods for status in container_statuses(pod))
    return [status.name for status in containers if not state_of(status).waiting]


def _failure(cluster: Cluster, pods: Sequence[Pod]) -> OpsError:
    if not (steps := _begun_steps(pods)):
        return OpsError("its pod does not start", "ops status")
    log = cluster.log(name_of(pods[-1]), container=steps[-1], tailLines=20)
    fix = next((fix for message, fix in FIXES if message in log), "correct that, and try again")
    return OpsError(f"the step {steps[-1]} failed\n{_quoted(log)}", fix)


def _quoted(log: str) -> str:
    """Marks each line as a pod's, so that nobody takes it for advice of this program."""
    return "\n".join(f"  | {sanitize(line)}" for line in log.strip().splitlines())
