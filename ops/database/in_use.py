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
    if named:
        return _settings_of(stack, history, settings, named)
    own, in_use = settings.database_address, databases_in_use(history)
    if in_use.keys() <= {own}:
        return settings
    in_use.setdefault(own, f"which only {stack.settings.file.name} names")
    steps = [
        Step(f"for {database}, {evidence}", command(shlex.quote(database)))
        for database, evidence in in_use.items()
    ]
    what = f"{stack.settings.file.name} names {own}, but another database may be in use"
    raise OpsError(what, Advice(steps, is_decision=True).render())


def _settings_of(stack: Stack, history: History, file: Settings, named: str) -> Settings:
    """Prefer the login of a stored release, because another server may have another password."""
    server, _, name = named.rpartition("/")
    own_server = file.database_address.partition("/")[0]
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
