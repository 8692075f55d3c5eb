"""Starts one of the database's jobs now, and follows it (database_jobs.py declares them)."""

from __future__ import annotations

import time
from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from honeydue.application.database_jobs import job_credentials
from honeydue.clients.cluster import Cluster
from honeydue.clients.kubernetes import Object, dig, is_true, name_of
from honeydue.clients.log_lines import sanitize
from honeydue.clients.waiting import Report
from honeydue.config.settings import Settings
from honeydue.errors import OpsError

BOOK: Final = "docs/book/14-the-data.md"
FIXES: Final = (
    ("password authentication failed", "correct the database's password in the settings"),
    ("is a pooler", f"name the database itself: {BOOK}#set-it-up"),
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
    """Starts this job, unless it runs already. Returns what its steps said."""
    name = f"database-{action}-now"
    cron_job = cluster.find("CronJob", f"database-{action}")
    secrets = job_credentials(settings)
    if not cron_job or not secrets:
        raise OpsError("no backups are set up", f"{BOOK}#set-it-up")
    if last := cluster.find("Job", name):
        if not is_true(last, "Complete") and not is_true(last, "Failed"):
            report("This job runs already.")
            if _is_for(last, variables):
                return _follow(cluster, last, report)
            with suppress(OpsError):  # It is about another backup, or began before this release.
                _follow(cluster, last, report)
        cluster.delete("Job", name, uid=last["metadata"]["uid"])
    # The cluster's Secrets may have yesterday's password, so this job gets those of the settings.
    for secret, credentials in secrets.items():
        cluster.delete("Secret", f"{secret}-{action}")
        cluster.create("Secret", f"{secret}-{action}", stringData=credentials)
    spec = cron_job["spec"]["jobTemplate"]["spec"]
    pod = spec["template"]["spec"]
    for container in (*pod["initContainers"], *pod["containers"]):
        container["env"] += [{"name": key, "value": value} for key, value in variables.items()]
        for source in container.get("envFrom", ()):
            source["secretRef"]["name"] += f"-{action}"
    spec["backoffLimit"] = 0  # somebody waits, and hears at once why it failed
    return _follow(cluster, cluster.create("Job", name, spec=spec), report)


def _is_for(job: Object, variables: Mapping[str, str]) -> bool:
    given = dig(job, "spec", "template", "spec", "containers", 0, "env") or ()
    return variables.items() <= {entry["name"]: entry.get("value", "") for entry in given}.items()


def _follow(cluster: Cluster, started: Object, report: Report) -> str:
    """Says when each step begins."""
    began = time.monotonic()
    steps: list[str] = []
    while True:
        job = cluster.find("Job", name_of(started))
        if not job or job["metadata"]["uid"] != started["metadata"]["uid"]:
            raise OpsError("somebody has deleted or replaced this job", "run the same again")
        pods = cluster.all("Pod", labelSelector=f"controller-uid={job['metadata']['uid']}")
        for pod in pods:
            for kind in ("initContainerStatuses", "containerStatuses"):
                for status in pod["status"].get(kind, ()):
                    if "waiting" not in status["state"] and status["name"] not in steps:
                        steps.append(status["name"])
                        report(f"database: {steps[-1]}")
        if not pods and any(other["status"].get("active") for other in cluster.all("Job")):
            began = time.monotonic()
            report("waiting until another backup or test has ended")
        elif steps:
            report(f"database: {steps[-1]}")
        if is_true(job, "Complete"):
            return _quoted("".join(cluster.log(name_of(pods[0]), container=step) for step in steps))
        if not steps and (is_true(job, "Failed") or time.monotonic() - began > 120):
            raise OpsError("its pod does not start", "ops status")
        if is_true(job, "Failed"):
            log = "".join(cluster.log(name_of(p), container=steps[-1], tailLines=20) for p in pods)
            fix = next(
                (fix for message, fix in FIXES if message in log), "correct that, and try again"
            )
            raise OpsError(f"the step {steps[-1]} failed\n{_quoted(log)}", fix)
        time.sleep(1)


def _quoted(log: str) -> str:
    """Marks each line as a pod's, so that nobody takes it for advice of this program."""
    return "\n".join(f"  | {sanitize(line)}" for line in log.strip().splitlines())
