"""Inspects and renames the databases on the application's PostgreSQL server."""

from __future__ import annotations

import json
import math
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from honeydue import suggest
from honeydue.clients.kubernetes.cluster import Cluster
from honeydue.clients.kubernetes.log_lines import sanitize
from honeydue.clients.kubernetes.objects import filled, name_of
from honeydue.config.models.services import RUN
from honeydue.errors import OpsError
from honeydue.local.waiting import Report, wait_until, waiting_for
from honeydue.production.kubernetes.manifests import DATABASE
from ops.cluster.one_off import capture
from ops.database.downtime import pods_of
from ops.database.psql import psql_pod

_MAINTENANCE_DATABASES: Final = ("postgres", "template1")
_RENAME: Final = "rename"  # the name of the container that renames
_CATALOG: Final = """SELECT jsonb_build_object(
  'oids', (SELECT jsonb_object_agg(datname, oid::bigint) FROM pg_database),
  'owned', ARRAY(SELECT datname FROM pg_database WHERE pg_has_role(datdba, 'USAGE')),
  'may_create', (SELECT rolcreatedb OR rolsuper FROM pg_roles WHERE rolname = current_user))"""


class PsqlError(OpsError):
    """The server has refused the login or a statement, or could not be reached."""


class Catalog(NamedTuple):
    """The server's databases, and what the application's role may do with them."""

    maintenance: str
    """A database to connect to, because a session cannot rename its own."""
    oids: Mapping[str, int]
    """Each database's ID by its name. A rename keeps the ID."""
    owned: Collection[str]
    may_create: bool


@dataclass(frozen=True)
class Server:
    """The server at which `login`, a set of `libpq_variables`, points. Methods raise OpsError."""

    cluster: Cluster
    login: Mapping[str, str]
    mask: Callable[[str], str]
    """Removes the parts of the login that are secrets from a message."""

    @property
    def live(self) -> str:
        """The name of the application's database."""
        return self.login["PGDATABASE"]

    @property
    def title(self) -> str:
        """The name of the application's database, for messages."""
        return self.mask(self.live)

    def catalog(self, restored: str) -> Catalog:
        refusals = []
        for name in _MAINTENANCE_DATABASES:
            if name not in (self.live, restored):
                try:
                    return Catalog(name, **self._query(name, _CATALOG))
                except PsqlError as error:
                    refusals.append(error.what)
        what = "a rename needs a maintenance database, but none accepts the login"
        fix = (
            "if the password has changed since that revision, add --code-only. If the role may not "
            f"connect, run as an admin: GRANT CONNECT ON DATABASE postgres TO {self._role}"
        )
        raise OpsError("\n  ".join([what, *refusals]), fix)

    def require_tables(self, name: str) -> None:
        """Raise OpsError unless this database accepts the application's login, and has tables."""
        sql = "SELECT jsonb_build_object('tables', count(*)) FROM pg_stat_user_tables"
        if not self._query(name, sql)["tables"]:
            fix = f"check the name, or choose a backup to restore: {suggest.ops('database')}"
            raise OpsError(f"the database {self.mask(name)} has no tables", fix)

    def require_permission(self, catalog: Catalog, restored: str) -> None:
        """Raise OpsError unless the role may rename both databases."""
        role = self.mask(self.login["PGUSER"])
        if not catalog.may_create:
            what = f"the role {role} may not create databases, which a rename requires"
            raise OpsError(what, f"run as an admin: ALTER ROLE {self._role} CREATEDB")
        for name in (self.live, restored):
            if name in catalog.oids and name not in catalog.owned:
                shown = self.mask(name)
                raise OpsError(
                    f"the role {role} does not own the database {shown}, so it cannot rename it",
                    f"run as an admin: ALTER DATABASE {_identifier(shown)} OWNER TO {self._role}",
                )

    def rename(self, catalog: Catalog, restored: str, kept_as: str) -> None:
        """Rename the live database to `kept_as`, if that is set, and `restored` to the live one.

        It is one transaction, which PostgreSQL refuses while anybody is connected to either.
        """
        statements = []
        if kept_as:
            statements += _renaming(self.live, kept_as)
        statements += _renaming(restored, self.live)
        try:
            self._run(catalog.maintenance, "; ".join(statements), container=_RENAME)
        except PsqlError as error:
            failure = OpsError(f"the rename was not confirmed, so Redis is kept: {error.what}")
            for session in self._sessions(catalog, restored):
                failure.add_line(f"end this session: {self.mask(sanitize(session))}")
            raise failure from None

    @property
    def _role(self) -> str:
        return _identifier(self.mask(self.login["PGUSER"]))

    def _sessions(self, catalog: Catalog, restored: str) -> list[str]:
        names = f"{_literal(self.live)}, {_literal(restored)}"
        sql = f"""SELECT jsonb_build_object('sessions', ARRAY(
          SELECT format('pid %s of the role %s on %s (%s)', pid, usename, datname, application_name)
          FROM pg_stat_activity WHERE usename IS NOT NULL AND datname IN ({names})))"""
        try:
            return list(self._query(catalog.maintenance, sql)["sessions"])
        except OpsError:  # The rename's own error matters more.
            return []

    def _query(self, database: str, sql: str) -> dict[str, Any]:
        """Run a query that returns one JSON object. The pod's log also has any warnings."""
        for line in self._run(database, sql).splitlines():
            if line.startswith("{"):
                return dict(json.loads(line))
        raise OpsError("the output of psql could not be read", "rerun the command")

    @waiting_for("the database")
    def _run(self, database: str, sql: str, container: str = "psql") -> str:
        pod = psql_pod(["--no-align", "--tuples-only", f"--command={sql}"], container)
        code, output = capture(self.cluster, DATABASE, pod, {**self.login, "PGDATABASE": database})
        if code:
            lines = map(sanitize, output.strip().splitlines())
            what = f"psql failed on {self.login['PGHOST']}:{self.login['PGPORT']}/{database}:"
            raise PsqlError(self.mask("\n  | ".join([what, *lines])))
        return output


def wait_for_earlier_rename(cluster: Cluster, report: Report) -> None:
    """Wait for the pod of a killed switch, which could still rename the databases."""

    def running() -> list[str]:
        return [
            f"the pod {name_of(pod)} of the earlier run must finish its rename"
            for pod in pods_of(cluster, [DATABASE + RUN])
            if filled(pod.spec).containers[0].name == _RENAME
        ]

    wait_until(running, math.inf, report)


def _renaming(old: str, new: str) -> list[str]:
    """First end the role's own sessions, which a pooler keeps after their clients have gone."""
    return [
        "SELECT pg_stat_clear_snapshot()",
        "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity "
        f"WHERE datname = {_literal(old)} AND usename = session_user",
        f"ALTER DATABASE {_identifier(old)} RENAME TO {_identifier(new)}",
    ]


def _identifier(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


def _literal(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"
