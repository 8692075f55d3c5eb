"""Finds the secrets that log in as the main database's user, but not with POSTGRES_PASSWORD.

A user has one password on a server, so these are usually left from before a rotation. That is never
refused, because the site is down from the rotation until its deploy has ended.
"""

import re
from collections.abc import Iterator
from typing import Final

from honeydue.advice import Step
from honeydue.config.changes import Config
from honeydue.config.loading.messages import SettingsError, suggest_set_command
from honeydue.config.loading.parsing import parse
from honeydue.config.models import other_databases
from honeydue.config.models.base import Error
from honeydue.config.models.database import Connection
from honeydue.config.models.settings import Settings

_PASSWORD: Final = "POSTGRES_PASSWORD"
_REFERENCE: Final = re.compile(
    r"""
      \$ [A-Z_][A-Z0-9_]*  # $PGPASSWORD
    | [$%] [({] .*         # ${DB_PASSWORD}, $(DB_PASSWORD), %(password)s
    | \{\{ .*              # {{.Password}}
    """,
    re.VERBOSE,
)
"""Matches what an application replaces with the password when it reads its configuration."""


def find_mismatches(settings: Settings) -> Iterator[Error]:
    """Yield a warning for each secret that has another password for the main database's user."""
    if not settings.connection.keys() >= {"host", "user", "password"}:
        return
    keys = {key for key, login in _find_logins(settings) if _is_mismatched(login, settings)}
    for key in sorted(keys):
        cause = f"has another password than {_PASSWORD} for the same database user"
        source = "< FILE" if "\n" in settings.secret_values[key].strip() else ""
        store = suggest_set_command(settings.stack, ("secrets", key), source, secret=True)
        purpose = "so that its service can log in, store it with the present password"
        yield Error(("secrets", key), cause, (Step(purpose, store),))


def find_deployed_mismatches(stack: str, config: Config) -> list[Error]:
    """Return the warnings of `find_mismatches` for a config of the history."""
    try:
        return list(find_mismatches(parse(stack, config)))
    except SettingsError:  # Nothing is deployed, or another version has stored it.
        return []


def _find_logins(settings: Settings) -> Iterator[tuple[str, Connection]]:
    """Yield the login of each address in a secret, and of each service's own POSTGRES_PASSWORD."""
    for key, text in settings.secret_values.items():
        for connection in other_databases.connections_in(text, settings):
            yield key, connection
    for service in settings.services.values():
        if _PASSWORD in service.own_secrets:
            values = settings.values_of(service)
            parameters = {
                "host": values.get("DB_HOST", ""),
                "port": values.get("DB_PORT", ""),
                "dbname": values.get("POSTGRES_DB", ""),
                "user": values.get("POSTGRES_USER", ""),
                "password": values[_PASSWORD],
            }
            yield service.key_of(_PASSWORD), other_databases.connection_of(parameters, settings)


def _is_mismatched(login: Connection, settings: Settings) -> bool:
    """Return True for a login to the main server, as the main user, with another password."""
    main, password = settings.direct_connection, login["password"]
    if (_server_of(login), login["user"]) != (_server_of(main), main["user"]):
        return False
    if not password or _REFERENCE.fullmatch(password):
        return False
    # In a URL's query, a plus is read as a space here, but not by libpq.
    return password not in (main["password"], main["password"].replace("+", " "))


def _server_of(connection: Connection) -> tuple[str, str]:
    """Return the host and the port. Neon names a server's pooler by adding `-pooler`."""
    return connection["host"].lower().replace("-pooler.", "."), connection["port"]
