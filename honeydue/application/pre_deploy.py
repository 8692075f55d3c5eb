"""Runs a row's `preDeploy` as a Job, from a suspended CronJob that holds its template.

The Job is no resource of Pulumi's, so no deletion and no rollback can kill a migration.
"""

from __future__ import annotations

from typing import Final

from lightkube.models.meta_v1 import ObjectMeta
from lightkube.resources.batch_v1 import CronJob, Job

from honeydue.application import job_runs
from honeydue.application.rollout import SPEC_HASH
from honeydue.clients import jobs
from honeydue.clients.cluster import Cluster
from honeydue.clients.kubernetes import NAMESPACE
from honeydue.clients.log_lines import last_log_lines, masking
from honeydue.clients.objects import annotation, filled, is_true, label, metadata, name_of
from honeydue.clients.waiting import Report
from honeydue.config.services import Service
from honeydue.config.timeouts import PRE_DEPLOY_SECONDS
from honeydue.errors import OpsError

KEPT_SECONDS: Final = 7 * 24 * 3600
"""How long Kubernetes keeps a finished Job with its log."""
HINT_SECONDS: Final = 20
"""After this time, the progress line says how to end the Job."""


def run(cluster: Cluster, service: Service, report: Report) -> None:
    """Run it to its end. No other `preDeploy` may be running. Raises OpsError."""
    title = f"preDeploy of {service.service_name}"
    report(f"{title} runs")
    for old in jobs.pre_deploy_jobs(cluster):
        if label(old) == service.name:
            jobs.delete(cluster, old)
    cron_job = cluster.get(CronJob, service.name)
    template = filled(cron_job.spec).jobTemplate
    declared = metadata(template)
    name = f"{service.name}-{annotation(cron_job, SPEC_HASH)}"
    about = ObjectMeta(name=name, labels=declared.labels, annotations=declared.annotations)
    spec = filled(template.spec)
    spec.ttlSecondsAfterFinished = KEPT_SECONDS
    _follow(cluster, cluster.create(Job(metadata=about, spec=spec)), title, report)


def _follow(cluster: Cluster, job: Job, title: str, report: Report) -> None:
    mask = masking(cluster)
    end_it = f"kubectl -n {NAMESPACE} delete job {name_of(job)}"
    hint = f"Does it need an entrypoint? To end it: {end_it}"
    for now in job_runs.follow(cluster, job, title):
        if is_true(now.job, "Complete"):
            return
        log = [line for pod in now.pods for line in last_log_lines(cluster, name_of(pod), mask, 10)]
        if now.has_failed:
            what = f"{title} {jobs.outcome(now.pods, mask)}, and the rollout was stopped"
            raise OpsError("\n  | ".join([what, *log]), job_runs.AGAIN)
        if now.seconds > PRE_DEPLOY_SECONDS:
            raise OpsError(f"{title} still runs. {hint}", "run the same again: it waits for it")
        line = " | ".join([f"{title} runs", *log[-1:]])
        report(f"{line} ({hint})" if now.seconds > HINT_SECONDS else line)
