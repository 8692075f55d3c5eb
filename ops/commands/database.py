"""`ops database`: opens psql, manages database backups, and switches to a restored database.

Backups are listed locally with restic. Jobs in the cluster create and restore them
(honeydue/application/database/jobs.py), so user data never reaches this machine. A Job keeps
running if the command is killed, and rerunning the command waits for that Job.
"""

from __future__ import annotations

import shlex
import sys
from contextlib import suppress
from functools import partial
from typing import Annotated

import typer

from honeydue import suggest
from honeydue.application.database.jobs import libpq_variables
from honeydue.config.changes import DIRECT_HOST
from honeydue.config.models.settings import Settings
from honeydue.errors import OpsError
from honeydue.kubernetes.manifests import DATABASE
from honeydue.local.durations import ago
from honeydue.release.history.switch import Switch
from honeydue.release.workloads import database_runs
from ops.cluster.one_off import run_once
from ops.database.evidence import show_how_to_switch
from ops.database.in_use import choose_database, databases_in_use
from ops.database.psql import psql_pod, require_a_database
from ops.database.switch import run_switch
from ops.options import AllowDanger, BreakLock, DryRun, StackOption, Yes
from ops.pulumi.stack import Stack
from ops.release.apply import Outcome
from ops.runner import Commands
from ops.terminal import Clock, confirmed, say, table
from ops.vendors.backups import BACKUP, ResticSnapshot, snapshots

DatabaseOption = Annotated[
    str,
    typer.Option(
        metavar="[HOST:PORT/]NAME", help="The database to use.", show_default="the stack file's"
    ),
]

app = Commands()


@app.add
def list_(stack: StackOption) -> None:
    """List the backups, newest first."""
    rows = [
        (
            backup.id,
            f"{backup.at:%Y-%m-%d %H:%M}",
            ago(backup.at),
            backup.note,
            backup.purpose,
            backup.database or "unknown",
        )
        for backup in snapshots(stack)[BACKUP]
    ]
    head = ("Backup", "Taken (UTC)", "Age", "Size", "Purpose", "Database")
    print(table(head, rows) if rows else "There are no backups yet.")


@app.add
def psql(
    stack: StackOption,
    options: Annotated[
        list[str] | None,
        typer.Argument(metavar="[-- PSQL_ARGS...]", help="Arguments to pass to psql."),
    ] = None,
    *,
    database: DatabaseOption = "",
) -> int:
    """Open psql in a temporary pod, as the application's database user.

    Exits with psql's exit code.
    """

    def command(chosen: str) -> str:
        arguments = f"-- {shlex.join(options)}" if options else ""
        return suggest.ops("database psql --database", chosen, arguments)

    settings = choose_database(stack, database, command)
    print(f"database: {settings.database_address}", file=sys.stderr, flush=True)
    return run_once(stack.connect(), DATABASE, psql_pod(options or ()), libpq_variables(settings))


@app.add
def backup(stack: StackOption, *, database: DatabaseOption = "") -> None:
    """Back up the database now."""
    settings = choose_database(stack, database, partial(suggest.ops, "database backup --database"))
    address = settings.database_address
    print(f"Backing up {address}.")
    # With DATABASE, a backup of another database that is still running is not taken for this one.
    print(run(stack, settings, "backup", PURPOSE="manual", DATABASE=address))


@app.add
def verify(stack: StackOption) -> None:
    """Test the newest backup. Restores it to a temporary server, and reports missing rows."""
    with suppress(OpsError):  # Only the cluster needs to reach the bucket.
        if backups := snapshots(stack)[BACKUP]:
            print(f"Testing {_describe(backups[0])}.")
    print(run(stack, stack.settings.checked(), "verify"))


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
    settings = stack.settings.checked()
    require_a_database(stack, settings)
    direct = settings.direct_connection
    if server and ":" not in server:
        server = f"{server}:{direct['port']}"
    print(f"This will restore {_describe(chosen)}.")
    in_use = databases_in_use(stack.history())
    if chosen.database and in_use and chosen.database not in in_use:
        say(f"Note: {backup} is a backup of another database than {' or '.join(in_use)}.", "yellow")
    destination = server or f"{direct['host']}:{direct['port']}"
    print(
        f"It will write about {chosen.note} to {destination}. First check in your provider's "
        "console that the server has enough disk space: a full disk stops PostgreSQL for all its "
        "databases."
    )
    if not confirmed(f"Restore {chosen.id} as {destination}/{name}?", yes=yes):
        return False
    variables = {"INTO": name, "SERVER": server, "FORCE": "yes" if force else ""}
    print(run(stack, settings, "restore", SNAPSHOT=chosen.id, **variables))
    direct_host = server if stack.settings.get(DIRECT_HOST) else ""
    wanted = Switch(name=name, code="REVISION", host=server, direct_host=direct_host)
    show_how_to_switch(stack.history(), chosen, wanted)
    return True


@app.add
def switch(
    stack: StackOption,
    name: Annotated[str, typer.Argument(help="The name of the database to use.")],
    code: Annotated[str, typer.Argument(help="The revision or commit whose code will run on it.")],
    *,
    host: Annotated[
        str,
        typer.Option(metavar="HOST:PORT", help="For another server: the application's address."),
    ] = "",
    direct_host: Annotated[
        str,
        typer.Option(metavar="HOST:PORT", help="For another server: its address without a pooler."),
    ] = "",
    keep_redis: Annotated[
        bool, typer.Option("--keep-redis", help="Keep the sessions, caches and tasks in Redis.")
    ] = False,
    dry_run: DryRun = False,
    yes: Yes = False,
    allow_danger: AllowDanger = False,
    break_lock: BreakLock = False,
) -> Outcome:
    """Stop every service, empty Redis, and start the chosen code on a restored database."""
    wanted = Switch(
        name=name,
        code=code,
        host=host,
        direct_host=direct_host,
        keep_redis=keep_redis,
        allow_danger=allow_danger,
    )
    return run_switch(stack, wanted, dry_run=dry_run, yes=yes, break_lock=break_lock)


def _describe(backup: ResticSnapshot) -> str:
    source = backup.database or "an unknown database"
    taken = f"{backup.at:%Y-%m-%d %H:%M} UTC, {ago(backup.at)}"
    return f"the backup {backup.id} of {source} ({backup.purpose}), taken {taken}"


def run(stack: Stack, settings: Settings, action: str, **variables: str) -> str:
    """Run the Kubernetes Job that performs `action`: "backup", "verify" or "restore".

    Print the Job's progress, and return its output.
    """
    return database_runs.run(stack.connect(), settings, action, Clock().say_once, **variables)
