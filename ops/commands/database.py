"""`ops database`: opens psql and manages database backups.

Backups are listed locally with restic. Jobs in the cluster create and restore them
(honeydue/application/database_jobs.py), so user data never reaches this machine. A Job keeps
running if the command is killed, and rerunning the command waits for that Job.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from typing import Annotated, cast

import typer
from lightkube.models.core_v1 import PodSpec
from pydantic.alias_generators import to_camel

from honeydue import suggest
from honeydue.application import database_runs
from honeydue.application.database_jobs import USER, libpq_variables
from honeydue.config.changes import DIRECT_HOST
from honeydue.config.models.database import PARTS
from honeydue.config.models.redis import AFTER_A_DATABASE_SWITCH
from honeydue.config.models.services import has_redis
from honeydue.config.versions import DATABASE_IMAGES
from honeydue.errors import OpsError
from honeydue.kubernetes.manifests import DATABASE, SERVING, container_security, pod_security
from honeydue.local.durations import ago
from honeydue.release.planning.next_steps import ways_to_switch
from ops.cluster.one_off import run_once, verbatim
from ops.options import StackOption, Yes
from ops.pulumi.stack import Stack
from ops.runner import Commands
from ops.terminal import Clock, confirmed, table
from ops.vendors.backups import BACKUP, snapshots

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
        else "There are no backups yet."
    )


@app.add
def psql(
    stack: StackOption,
    options: Annotated[
        list[str] | None,
        typer.Argument(metavar="[-- PSQL_ARGS...]", help="Arguments to pass to psql."),
    ] = None,
) -> int:
    """Open psql in a temporary pod, as the application's database user.

    Exits with psql's exit code.
    """
    settings = stack.settings.checked()
    if missing := [part for part in PARTS if part not in settings.connection]:
        what = f"the database is not configured: {stack.settings.database_path(missing[0])}"
        raise OpsError(f"{what} is missing", "docs/book/06-services.md#the-database")
    script = 'cd && printf %s "$CA" > ca.pem && exec psql "$@"'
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
    pod = cast("PodSpec", PodSpec.from_dict(spec))
    return run_once(stack.connect(), DATABASE, pod, libpq_variables(settings))


def _as_json(fields: Mapping[str, object]) -> dict[str, object]:
    return {to_camel(name): value for name, value in fields.items()}


@app.add
def backup(stack: StackOption) -> None:
    """Back up the database now."""
    print(run(stack, "backup", PURPOSE="manual"))


@app.add
def verify(stack: StackOption) -> None:
    """Test the newest backup. Restores it to a temporary server, and reports missing rows."""
    print(run(stack, "verify"))


@app.add
def restore(
    stack: StackOption,
    backup: Annotated[
        str, typer.Argument(help="A backup ID from `ops database list`, or `latest`.")
    ],
    name: Annotated[str, typer.Argument(help="The name of the database to create.")],
    *,
    server: Annotated[
        str,
        typer.Option(
            metavar="HOST:PORT",
            help="The PostgreSQL server to restore to.",
            show_default="the current database server",
        ),
    ] = "",
    force: Annotated[
        bool,
        typer.Option(
            "--force",
            help="Keep the restored database even if it is incomplete or its locale differs.",
        ),
    ] = False,
    yes: Yes = False,
) -> bool:
    """Restore a backup into a new database. The current database is unchanged and stays in use."""
    known = snapshots(stack)[BACKUP]
    chosen = next((snapshot for snapshot in known if backup in ("latest", snapshot.id)), None)
    if not chosen:
        raise OpsError(f"there is no backup {backup}", suggest.ops("database"))
    print(
        f"The restore will write about {chosen.note} to "
        f"{server or 'the current database server'}. First check in your provider's console "
        "that the server has enough disk space: a full disk stops PostgreSQL for all its "
        "databases."
    )
    question = f"Restore {chosen.id}, taken {ago(chosen.at)} ({chosen.purpose}), as {name}?"
    if not confirmed(question, yes=yes):
        return False
    if server and ":" not in server:
        server = f"{server}:{stack.settings.checked().direct_connection['port']}"
    forced = "yes" if force else ""
    print(run(stack, "restore", SNAPSHOT=chosen.id, INTO=name, SERVER=server, FORCE=forced))
    _show_how_to_switch(stack, chosen.id, server, name)
    return True


def _show_how_to_switch(stack: Stack, backup: str, server: str, name: str) -> None:
    """Print the commands that switch all services to the restored database."""
    host, _, port = server.partition(":")
    steps = [
        f"config set --path {stack.settings.database_path(part)} {shlex.quote(new)}"
        for part, new in (("host", host), ("port", port), ("name", name))
        if new
    ]
    if server and stack.settings.get(DIRECT_HOST):
        steps.append(f"config set --path {DIRECT_HOST} {shlex.quote(server)}")
        print(
            "\nIf the new server has a connection pooler, use the pooler's host and port "
            "in the first two commands below."
        )
    print("\nNothing uses the restored database yet. To switch to it:")
    for arguments in steps:
        print(f"  {suggest.pulumi(arguments)}")
    for step in ways_to_switch(stack.history(), stack.settings.written(), backup):
        print(f"{step.purpose}:\n  {step.command}")
    if has_redis(stack.settings.services):
        print("", *AFTER_A_DATABASE_SWITCH, sep="\n")


def run(stack: Stack, action: str, **variables: str) -> str:
    """Run the Kubernetes Job that performs `action`: "backup", "verify" or "restore".

    Print the Job's progress, and return its output.
    """
    return database_runs.run(
        stack.connect(), stack.settings.checked(), action, Clock().say_once, **variables
    )
