"""`ops database`: psql, and the backups of the users' data.

restic lists the backups from here. They are made and restored by jobs in the cluster
(honeydue/application/database_jobs.py), so no user's data comes to this machine. A job goes on when
the command is killed, and the same command then waits for it.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from typing import Annotated, cast

import typer
from lightkube.models.core_v1 import PodSpec
from pydantic.alias_generators import to_camel

from honeydue.application import database_runs
from honeydue.application.database_jobs import USER, libpq_variables
from honeydue.clients.durations import ago
from honeydue.config.changes import DIRECT_HOST
from honeydue.config.database import PARTS
from honeydue.config.redis import AFTER_A_DATABASE_SWITCH
from honeydue.config.services import has_redis
from honeydue.config.versions import DATABASE_IMAGES
from honeydue.errors import OpsError
from honeydue.kubernetes.manifests import DATABASE, SERVING, container_security, pod_security
from ops.cluster.one_off import run_once, verbatim
from ops.command import Commands, StackOption, Yes
from ops.pulumi.stack import Stack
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
        else "There is no backup yet."
    )


@app.add
def psql(
    stack: StackOption,
    options: Annotated[list[str] | None, typer.Argument(metavar="[-- OPTIONS OF PSQL]")] = None,
) -> int:
    """Open psql as the application's user, in a pod of its own."""
    settings = stack.settings.checked()
    if missing := [part for part in PARTS if part not in settings.connection]:
        what = f"the database is not declared: {stack.settings.database_path(missing[0])}"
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
    server = _with_port(stack, server)
    forced = "yes" if force else ""
    print(run(stack, "restore", SNAPSHOT=chosen.id, INTO=name, SERVER=server, FORCE=forced))
    _show_how_to_switch(stack, server, name)
    return True


def _with_port(stack: Stack, server: str) -> str:
    if not server or ":" in server:
        return server
    return f"{server}:{stack.settings.checked().direct_connection['port']}"


def _show_how_to_switch(stack: Stack, server: str, name: str) -> None:
    """Print the commands that switch every user of the database to the restored one."""
    host, _, port = server.partition(":")
    commands = [
        f"pulumi config set --path {stack.settings.database_path(part)} {shlex.quote(new)}"
        for part, new in (("host", host), ("port", port), ("name", name))
        if new
    ]
    if server and stack.settings.get(DIRECT_HOST):
        commands.append(f"pulumi config set --path {DIRECT_HOST} {shlex.quote(server)}")
        print("\nIf the new server has a pooler, use its host and port in the first two commands.")
    print("\nNothing uses the restored database yet. To switch to it:")
    for command in (*commands, "pulumi up"):
        print(f"  {command}")
    if has_redis(stack.settings.services):
        print("", *AFTER_A_DATABASE_SWITCH, sep="\n")


def run(stack: Stack, action: str, **variables: str) -> str:
    """Run this job with progress on the terminal. Return what its steps said."""
    return database_runs.run(
        stack.connect(), stack.settings.checked(), action, Clock().say_once, **variables
    )
