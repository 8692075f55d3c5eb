"""Chooses the database of `ops database psql` and `backup`. The stack file may be out of date."""

from __future__ import annotations

import shlex
from collections.abc import Callable
from contextlib import suppress

from honeydue.config import changes, release_settings
from honeydue.config.loading.messages import SettingsError
from honeydue.config.loading.parsing import parse
from honeydue.config.models.settings import Settings
from honeydue.errors import OpsError
from honeydue.release.history import switch
from honeydue.release.history.history import History
from honeydue.release.planning.advice import Advice, Step
from ops.database import target
from ops.database.psql import require_a_database
from ops.pulumi.stack import Stack


def databases_in_use(history: History) -> dict[str, str]:
    """Return each database that the services may be using, with the evidence for that."""
    found = {run.database: f"which {run} uses" for run in history.live}
    for run in history.attempts_since_deployed:
        if run.has_started:
            found.setdefault(run.database, f"which the unfinished {run} may use")
    if progress := history.unfinished_switch:
        found[progress.database] = "the target of the unfinished switch"
    return {database: evidence for database, evidence in found.items() if database}


def choose_database(stack: Stack, named: str, command: Callable[[str], str]) -> Settings:
    """Return the settings that connect to the database `named`, or else to the stack file's.

    Raises OpsError if none is named, and another may be in use. `command` returns the command line
    for a database.
    """
    settings, history = stack.settings.checked(), stack.history()
    require_a_database(stack, settings)
    history = history.with_switch(switch.read(stack.connect()))
    own, in_use = settings.database_address, databases_in_use(history)
    servers = {_server(database) for database in in_use}
    if "/" in named or (named and servers <= {_server(own)}):
        return _settings_of(stack, history, settings, named)
    if in_use.keys() <= {own}:
        return settings
    in_use.setdefault(own, f"which only {stack.settings.file.name} names")
    if named:
        in_use = {f"{_server(other)}/{named}": f"on the server of {other}" for other in in_use}
    steps = [
        Step(f"for {database}, {evidence}", command(shlex.quote(database)))
        for database, evidence in in_use.items()
    ]
    what = f"{stack.settings.file.name} names {own}, but another database may be in use"
    raise OpsError(what, Advice(steps, is_decision=True).render())


def require_a_server(history: History, file: Settings, wanted: switch.Switch) -> None:
    """Raise OpsError if a switch would take its server from a file that predates the last one."""
    own, release = file.database_address, history.deployed_release
    if wanted.host or not release or not history.switch_away_from(own):
        return
    if _server(own) == _server(release.database):
        return
    steps = []
    for purpose, database, config in (
        ("for the server in use", release.database, release.settings),
        ("for the old server", own, file.config),
    ):
        direct_host = changes.value(config, changes.DIRECT_HOST) or ""
        server = {"host": _server(database), "direct_host": direct_host}
        steps.append(Step(purpose, wanted.model_copy(update=server).command))
    what = f"nothing was changed: the stack file names {own}, but {release.database} is in use"
    raise OpsError(what, Advice(steps, is_decision=True).render())


def _server(database: str) -> str:
    return database.partition("/")[0]


def _settings_of(stack: Stack, history: History, file: Settings, named: str) -> Settings:
    """Prefer the login of a stored release, because another server may have another password."""
    server, _, name = named.rpartition("/")
    own_server = _server(file.database_address)
    address = f"{server or own_server}/{name}"
    for release in history.releases_of(reversed(history.revisions)):
        if release.database == address != file.database_address:
            with suppress(SettingsError):
                config = release_settings.with_release(file.config, release.settings)
                return parse(stack.name, config)
    wanted = switch.Switch(name=name, code="")
    if (progress := history.unfinished_switch) and progress.database == address:
        wanted = progress.switch
    elif server not in ("", own_server):
        wanted = switch.Switch(name=name, code="", host=server, direct_host=server)
    try:
        config = changes.applied(file.config, target.database_settings(stack, wanted))
        return parse(stack.name, config)
    except SettingsError as error:
        what = f"--database is invalid: {error.problems[0].setting} {error.problems[0].cause}"
        raise OpsError(what, "specify NAME or HOST:PORT/NAME") from None
