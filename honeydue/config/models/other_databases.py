"""Finds the PostgreSQL databases besides the main one, by their addresses in the secrets."""

from typing import NamedTuple

from honeydue.config.models import postgres_addresses
from honeydue.config.models.database import DEFAULTS, Connection
from honeydue.config.models.settings import Settings
from honeydue.errors import OpsError


class Address(NamedTuple):
    """What identifies a database."""

    host: str
    port: str
    name: str

    @staticmethod
    def of(connection: Connection) -> "Address":
        """Return the host in lower case, the port and the name. A missing part is ""."""
        host, port, name = (connection.get(part, "") for part in Address._fields)
        return Address(host.lower(), port, name)


def find_backed_up(settings: Settings) -> dict[str, Connection]:
    """Return the direct connection of each other database that is backed up, by its secret.

    The result is empty if backups are off. A secret that `database.others` lists is omitted if its
    address is incomplete, or if it is missing, as it may be after a rollback.
    """
    if not (settings.database.backups and "host" in settings.connection):  # checks.py reports it.
        return {}
    chosen = {}
    for name, text in sorted(settings.secret_values.items()):
        if not settings.database.others.get(name):
            continue
        # A file may have the main database's address too.
        found = sorted(connections_in(text, settings), key=lambda entry: is_main(entry, settings))
        if found and all(found[0][part] for part in (*Address._fields, "user")):
            chosen[name] = found[0]
    return chosen


def connection(settings: Settings, other: str) -> Connection:
    """Return the direct connection to a backed up database, or for "" to the main one.

    `other` is the name of its secret. Raises OpsError if that database is not backed up.
    """
    known = {"": settings.direct_connection, **find_backed_up(settings)}
    if other not in known:
        what = f"{other} is not a secret with the URL of a database that is backed up"
        raise OpsError(what, "docs/database.md#other-databases")
    return known[other]


def find_in_secrets(settings: Settings) -> dict[str, list[Connection]]:
    """Return each secret that points to other databases than the main one, with those."""
    by_secret = {}
    for name, text in sorted(settings.secret_values.items()):
        found = connections_in(text, settings)
        if others := [entry for entry in found if not is_main(entry, settings)]:
            by_secret[name] = others
    return by_secret


def find_decided(settings: Settings) -> set[Address]:
    """Return the addresses of the other databases that are backed up or excluded."""
    found = list(find_backed_up(settings).values())
    for name, connections in find_in_secrets(settings).items():
        if settings.database.others.get(name) is False:
            found += connections
    return set(map(Address.of, found))


def find_undecided(settings: Settings) -> list[str]:
    """Return the secrets with a database that is neither backed up nor excluded.

    The result is empty if backups are off.
    """
    if not settings.database.backups:
        return []
    known = find_decided(settings)
    return [
        name
        for name, connections in find_in_secrets(settings).items()
        if settings.database.others.get(name) is not False
        if not known.issuperset(map(Address.of, connections))
    ]


def find_unlisted(settings: Settings) -> list[str]:
    """Return the secrets that need an entry in honeydue:database.others."""
    return [name for name in find_undecided(settings) if name not in settings.database.others]


def find_missing_secrets(settings: Settings) -> list[str]:
    """Return the secrets that should be backed up, but that this release does not have."""
    if not settings.database.backups:
        return []
    listed = settings.database.others
    return sorted(name for name in listed if listed[name] and name not in settings.secrets)


def is_main(connection: Connection, settings: Settings) -> bool:
    """Return True if the host, port and name are those of the main direct connection."""
    return Address.of(connection) == Address.of(settings.direct_connection)


def is_same(first: Connection, second: Connection) -> bool:
    """Return True if both lead to one database, although one may go through its pooler.

    A pooler has another host or port, and at some vendors another user, but never differs in all.
    """
    shared = {part for part in first if first[part] and first[part] == second.get(part)}
    return "name" in shared and bool(shared & {"host", "user", "password"})


def connections_in(text: str, settings: Settings) -> list[Connection]:
    """Return a connection for each address in a text."""
    return [connection_of(found, settings) for found in postgres_addresses.find(text)]


def connection_of(given: postgres_addresses.Parameters, settings: Settings) -> Connection:
    """Return libpq's parameters as a `Connection`, with the defaults 5432 and `require`.

    The address of the main database's pooler is replaced with `database.directHost`. `ca` is added
    for the main database's host, and if the parameters specify a CA file.
    """
    found = {
        "host": given["host"],
        "port": given.get("port") or DEFAULTS["port"],
        "name": given["dbname"],
        "user": given.get("user", ""),
        "password": given.get("password", ""),
        "sslMode": given.get("sslmode", "require"),
    }
    main, direct = settings.connection, settings.direct_connection
    if "host" in main and (found["host"].lower(), found["port"]) == Address.of(main)[:2]:
        found |= {"host": direct["host"], "port": direct["port"]}
    if found["host"] == direct.get("host") or given.get("sslrootcert", "system") != "system":
        found["ca"] = settings.database.ca or ""
    return found
