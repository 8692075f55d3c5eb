"""The warnings that precede a move back. None of them prevents it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from honeydue.clients.cloudflare import Record
from honeydue.diagnostics import urls
from honeydue.health.urls import UrlCheck
from honeydue.moving.records import side_of
from honeydue.release.history.history import History
from honeydue.release.planning.restore import later_schema_changes


def unreachable_hosts(renamed: Sequence[tuple[Record, str]]) -> Iterator[str]:
    """Request the old cluster through its temporary DNS names, such as `old-api.example.com`.

    It has no Ingress for those names, so a 404 response counts as reachable.
    """
    hosts = {record.name for record, _ in renamed if side_of(record) == "old" and record.proxied}
    for result in urls.check([UrlCheck(host, f"https://{host}") for host in hosts]):
        if result.blocked or not 0 < result.status < 500:
            yield f"The old site may be down: {result.url}: {result.blocked or result.error}"


def missed_changes(history: History) -> Iterator[str]:
    """Describe what has changed since the first release, which was a copy of the old cluster's."""
    first = next((run for run in history.revisions if run.release and run.has_succeeded), None)
    if not first:
        return
    for database in sorted({run.database for run in history.live} - {first.database}):
        yield f"The old cluster uses the database {first.database}, but this one uses {database}."
    for revision in later_schema_changes(history, first.number, first.database):
        migrated = "has migrated" if revision.migrations else "may have migrated"
        yield f"The old cluster runs the old code, but {revision} {migrated} the database."
    secrets = {
        path
        for revision in history.revisions
        if revision.number > first.number
        for path in revision.changed
        if path.startswith("secrets")
    }
    if secrets:
        yield f"The old cluster does not have your changes to {', '.join(sorted(secrets))}."
