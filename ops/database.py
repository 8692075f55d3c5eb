"""`ops database`: psql, and the backups of the users' data.

restic lists the backups from here. They are made and restored by jobs in the cluster
(honeydue/application/database_jobs.py), so no user's data comes to this machine. A job goes on when
the command is killed, and the same command then waits for it.
"""

from __future__ import annotations

import re
import shlex
import time
from collections.abc import Mapping
from contextlib import suppress
from typing import Annotated, Final

import typer
from pydantic.alias_generators import to_camel

from honeydue.application.database_jobs import USER, job_credentials, libpq_variables
from honeydue.clients.cluster import Cluster
from honeydue.clients.durations import ago
from honeydue.clients.kubernetes import Object, dig, is_true, name_of
from honeydue.clients.log_lines import sanitize
from honeydue.config.settings import Settings
from honeydue.config.table import filled
from honeydue.config.versions import DATABASE_IMAGES
from honeydue.errors import OpsError
from honeydue.kubernetes.manifests import DATABASE, SERVING, container_security, pod_security
from ops.cluster.one_off import run_once, verbatim
from ops.command import Commands, StackOption, Yes
from ops.pulumi.changes import ENVIRONMENT
from ops.pulumi.stack import Stack
from ops.terminal import Clock, confirmed, table
from ops.vendors.backups import BACKUP, BOOK, snapshots

FIXES: Final = (
    ("password authentication failed", "correct POSTGRES_PASSWORD in honeydue:secrets"),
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


app = Commands()


@app.add
def list_(stack: StackOption) -> None:
    """List the backups, newest first."""
    backups = snapshots(stack)[BACKUP]
    rows = [
        (b.id, f"{b.at.astimezone():%d %b %H:%M}", ago(b.at), b.note, b.purpose) for b in backups
    ]
    print(
        table(("Backup", "Taken", "Age", "Size", "Purpose"), rows)
        if rows
        else "There is no backup yet."
    )


@app.add
def psql(
    stack: StackOption,
    options: Annotated[list[str] | None, typer.Argument(metavar="[-- OPTIONS OF PSQL]")] = None,
) -> int:
    """Open psql as the application's user, in a pod of its own."""
    variables = _psql_variables(stack.settings())
    script = 'cd && printf %s "$CA" > ca.pem && exec psql --dbname="${URL:-$PGDATABASE}" "$@"'
    container = {
        "name": "psql",
        "image": DATABASE_IMAGES["postgres"],
        "command": verbatim(["sh", "-c", script, "sh", *(options or ())]),
        "env": [{"name": "HOME", "value": "/tmp"}],
        "resources": {"limits": {"memory": "256Mi"}},
        "securityContext": _as_json(container_security()),
        "volumeMounts": [{"name": "tmp", "mountPath": "/tmp"}],
    }
    spec = {
        "automountServiceAccountToken": False,
        "priorityClassName": SERVING,
        "securityContext": _as_json(pod_security(user=USER, group=USER)),
        "containers": [container],
        "volumes": [{"name": "tmp", "emptyDir": {"sizeLimit": "1Gi"}}],
    }
    return run_once(stack.connect(), DATABASE, spec, variables)


def _psql_variables(settings: Settings) -> dict[str, str]:
    """The credentials from honeyDue's variables, or else the first URL of a PostgreSQL in a row."""
    with suppress(KeyError):
        return libpq_variables(settings)
    for row in settings.services.values():
        values = settings.values_of(row)
        for text in values.values():
            if url := re.fullmatch(r"postgres(?:ql)?[\w+]*(://.+)", filled(text, values)):
                authority = {"PGSSLROOTCERT": "ca.pem", "CA": settings.database.ca or ""}
                return {"URL": f"postgresql{url[1]}", **(authority if authority["CA"] else {})}
    raise OpsError(
        "the settings name no database: no DB_HOST with its user, and no postgres:// URL",
        "pulumi config set --secret --path honeydue:secrets.DATABASE_URL, and give it to a row",
    )


def _as_json(fields: Mapping[str, object]) -> dict[str, object]:
    return {to_camel(name): value for name, value in fields.items()}


@app.add
def backup(stack: StackOption) -> None:
    """Take a backup now."""
    print(run(stack, "backup", PURPOSE="by hand"))


@app.add
def verify(stack: StackOption) -> None:
    """Test the newest backup in a temporary PostgreSQL, and name lost rows."""
    print(run(stack, "verify"))


@app.add
def restore(
    stack: StackOption,
    backup: Annotated[str, typer.Argument(help="Its name in the list, or `latest`.")],
    name: Annotated[str, typer.Argument(help="The name of the new database.")],
    *,
    server: Annotated[
        str, typer.Option(metavar="HOST:PORT", show_default="the server of the present database")
    ] = "",
    force: Annotated[
        bool, typer.Option("--force", help="Keep it although it lacks a key or has another locale.")
    ] = False,
    yes: Yes = False,
) -> bool:
    """Restore a backup as a new database. The present database stays as it is, and in use."""
    known = snapshots(stack)[BACKUP]
    chosen = next((snapshot for snapshot in known if backup in ("latest", snapshot.id)), None)
    if not chosen:
        raise OpsError(f"there is no backup {backup}", "ops database")
    print(
        f"This writes about {chosen.note} to {server or 'the server of the present database'}. "
        "First check on your vendor's page that its disk has room: when it is full, PostgreSQL "
        "stops, with all its databases."
    )
    question = f"Restore {chosen.id}, taken {ago(chosen.at)} ({chosen.purpose}), as {name}?"
    if not confirmed(question, yes=yes):
        return False
    print(run(stack, "restore", SNAPSHOT=chosen.id, INTO=name, SERVER=server, FORCE="yes" * force))
    print("Nothing uses it yet. To move the application over:")
    host, _, port = server.partition(":")
    for variable, new in (("DB_HOST", host), ("DB_PORT", port), ("POSTGRES_DB", name)):
        if new:
            line = f"  pulumi config set --path {ENVIRONMENT}.{variable} {shlex.quote(new)}"
            print(stack.addressed(line))
    print(stack.addressed("  pulumi up"))
    return True


def run(stack: Stack, action: str, **variables: str) -> str:
    """Starts this job, unless it runs already. Returns what its steps said."""
    name = f"database-{action}-now"
    cluster = stack.connect()
    cron_job, secrets = (
        cluster.find("CronJob", f"database-{action}"),
        job_credentials(stack.settings()),
    )
    if not cron_job or not secrets:
        raise OpsError("no backups are set up", f"{BOOK}#set-it-up")
    if last := cluster.find("Job", name):
        if not is_true(last, "Complete") and not is_true(last, "Failed"):
            print("This job runs already.")
            if _is_for(last, variables):
                return _follow(cluster, last)
            with suppress(OpsError):  # It is about another backup, or began before this release.
                _follow(cluster, last)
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
    return _follow(cluster, cluster.create("Job", name, spec=spec))


def _is_for(job: Object, variables: Mapping[str, str]) -> bool:
    given = dig(job, "spec", "template", "spec", "containers", 0, "env") or ()
    return variables.items() <= {entry["name"]: entry.get("value", "") for entry in given}.items()


def _follow(cluster: Cluster, started: Object) -> str:
    """Says when each step begins."""
    clock, began, steps = Clock(), time.monotonic(), list[str]()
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
                        clock.say_once(f"database: {steps[-1]}")
        if not pods and any(other["status"].get("active") for other in cluster.all("Job")):
            began = time.monotonic()
            clock.say_once("waiting until another backup or test has ended")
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
