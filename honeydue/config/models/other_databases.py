"""Finds the PostgreSQL databases besides the main one, by their URLs in the secrets."""

import re
from typing import Final
from urllib.parse import parse_qsl, unquote, urlsplit

from honeydue.config.models.database import DEFAULTS, Connection
from honeydue.config.models.settings import Settings
from honeydue.errors import OpsError

_URL: Final = re.compile(r"\b(postgres|postgresql|postgis)(\+\w+)?://[^\s\"]*[^\s\"']")
"""A secret may be the URL, perhaps with a driver's name, or a file that has it."""


def backed_up(settings: Settings) -> dict[str, Connection]:
    """Return the direct connections by secret. After a rollback, a listed one may be missing."""
    wanted = settings.database.others
    return {name: found for name, found in _all(settings).items() if found and wanted.get(name)}


def connection(settings: Settings, other: str) -> Connection:
    """Return the direct connection to a backed up database, or for "" to the main one."""
    known = {"": settings.direct_connection, **backed_up(settings)}
    if other not in known:
        what = f"{other} is not a secret with the URL of a database that is backed up"
        raise OpsError(what, "docs/database.md#other-databases")
    return known[other]


def unlisted(settings: Settings) -> list[str]:
    """Return the secrets whose database is neither backed up nor excluded."""
    covered = list(map(_address, [settings.direct_connection, *backed_up(settings).values()]))
    return [
        name
        for name, found in _all(settings).items()
        if name not in settings.database.others and _address(found) not in covered
    ]


def _address(connection: Connection) -> tuple[str, ...]:
    return tuple(connection.get(part, "") for part in ("host", "port", "name"))


def _all(settings: Settings) -> dict[str, Connection]:
    if not settings.database.backups or "host" not in settings.connection:  # checks.py reports it.
        return {}
    urls = {name: _URL.search(text) for name, text in sorted(settings.secret_values.items())}
    return {name: _connection(settings, url[0]) for name, url in urls.items() if url}


def _connection(settings: Settings, url: str) -> Connection:
    """Return {} for an unusable URL. libpq cannot read them all: it refuses a driver's options."""
    try:
        parts = urlsplit(url)
        port = str(parts.port or DEFAULTS["port"])
    except ValueError:
        return {}
    query = dict(parse_qsl(parts.query))
    found = {
        "host": query.get("host", parts.hostname or ""),
        "port": query.get("port", port),
        "name": query.get("dbname", unquote(parts.path[1:])),
        "user": query.get("user", unquote(parts.username or "")),
        "sslMode": query.get("sslmode", "require"),
    }
    if not all(found.values()):
        return {}
    found["password"] = query.get("password", unquote(parts.password or ""))
    main, direct = settings.connection, settings.direct_connection
    if (found["host"], found["port"]) == (main["host"].lower(), main["port"]):
        found |= {"host": direct["host"], "port": direct["port"]}
    if found["host"] == direct["host"] or query.get("sslrootcert", "system") != "system":
        found["ca"] = settings.database.ca or ""
    return found
