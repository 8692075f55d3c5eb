"""Runs a row's `preDeploy` as a Job, from a suspended CronJob that holds its template.

The Job is no resource of Pulumi's, so no deletion and no rollback can kill a migration.
"""

from __future__ import annotations

import time
from typing import Final

from honeydue.application.rollout import FAILURE_SECONDS, SPEC_HASH, explain
from honeydue.clients import jobs
from honeydue.clients.cluster import Cluster
from honeydue.clients.diagnosis import diagnose
from honeydue.clients.kubernetes import NAMESPACE, Object, dig, is_true, name_of
from honeydue.clients.log_lines import last_log_lines, masking
from honeydue.clients.waiting import Report
from honeydue.config.services import Service
from honeydue.config.timeouts import PRE_DEPLOY_SECONDS, ROLLOUT_SECONDS
from honeydue.errors import OpsError

HINT_SECONDS: Final = 20
"""After this time, the progress line says how to end the Job."""
_AGAIN: Final = "correct that, then run the same again"


def job_name(template: Object) -> str:
    """Return the name of a CronJob's Job. It changes with the image, variables and secrets."""
    return f"{name_of(template)}-{dig(template, 'metadata', 'annotations', SPEC_HASH)}"


def is_done(cluster: Cluster, service: Service) -> bool:
    """Return True when an earlier try of this release has completed it."""
    name = job_name(cluster.find("CronJob", service.name))
    return is_true(cluster.find("Job", name), "Complete")


def run(cluster: Cluster, service: Service, report: Report) -> None:
    """Run it to its end. No other `preDeploy` may be running. Raises OpsError."""
    title = f"preDeploy of {service.row}"
    report(f"{title} runs")
    for old in jobs.pre_deploy_jobs(cluster):
        if jobs.label_of(old) == service.name:
            cluster.delete("Job", name_of(old), uid=old["metadata"]["uid"])
    template = cluster.find("CronJob", service.name)
    name = job_name(template)
    job = template["spec"]["jobTemplate"]
    cluster.create("Job", name, metadata={**job["metadata"], "name": name}, spec=job["spec"])
    _follow(cluster, name, title, report)


def _follow(cluster: Cluster, name: str, title: str, report: Report) -> None:
    began = time.monotonic()
    mask = masking(cluster)
    hint = f"Does it need an entrypoint? To end it: kubectl -n {NAMESPACE} delete job {name}"
    while not is_true(job := cluster.find("Job", name), "Complete"):
        if not job:
            raise OpsError(f"the Job of {title} was deleted, and the rollout was stopped", _AGAIN)
        pods = cluster.all("Pod", labelSelector=f"controller-uid={job['metadata']['uid']}")
        log = [line for pod in pods for line in last_log_lines(cluster, name_of(pod), mask, 10)]
        if is_true(job, "Failed"):
            what = f"{title} {jobs.outcome(pods, mask)}, and the rollout was stopped"
            raise OpsError("\n  | ".join([what, *log]), _AGAIN)
        waited = time.monotonic() - began
        if waited > FAILURE_SECONDS and all(pod["status"]["phase"] == "Pending" for pod in pods):
            problem = next(iter(diagnose({"Pod": pods, **cluster.get("Event")})), None)
            if waited > ROLLOUT_SECONDS or (problem and problem.permanent):
                error = explain(cluster, f"{title} cannot start", problem)
                cluster.delete("Job", name)  # It must not begin later.
                raise error
        if waited > PRE_DEPLOY_SECONDS:
            raise OpsError(f"{title} still runs. {hint}", "run the same again: it waits for it")
        line = " | ".join([f"{title} runs", *log[-1:]])
        report(f"{line} ({hint})" if waited > HINT_SECONDS else line)
        time.sleep(1)
