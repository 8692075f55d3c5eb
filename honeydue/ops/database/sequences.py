"""Keeps a restored database from giving out the IDs that the old one has used since the backup.

Tokens, webhooks and copied rows may still hold such an ID, and would then mean another user.
"""

from typing import Final, NamedTuple

from honeydue.clients.kubernetes.log_lines import sanitize
from honeydue.errors import OpsError
from honeydue.ops.database.server import Server, quote_literal

# The site is down meanwhile, so no statement waits long for a session that has locked a sequence.
_LOCK_TIMEOUT: Final = "SET LOCAL lock_timeout = '5s';"
# This reads each sequence itself, because pg_sequences has no value for one that was restarted.
_POSITIONS: Final = f"""{_LOCK_TIMEOUT} WITH sequences AS (
  SELECT format('%I.%I', nspname, relname) AS name, seqincrement AS step,
    has_schema_privilege(relnamespace, 'USAGE')
      AND has_sequence_privilege(seqrelid, 'SELECT') AS is_readable
  FROM pg_sequence JOIN pg_class ON pg_class.oid = seqrelid
  JOIN pg_namespace ON pg_namespace.oid = relnamespace WHERE relpersistence <> 't')
SELECT jsonb_build_object('sequences', ARRAY(SELECT jsonb_build_array(name, step,
  CASE WHEN is_readable THEN (xpath('//used/text()', query_to_xml(format(
    'SELECT last_value::numeric - (NOT is_called)::int * (%s) AS used FROM %s', step, name),
    false, true, '')))[1]::text::numeric END) FROM sequences))"""


class _Sequence(NamedTuple):
    name: str
    """With its schema, and quoted for SQL."""
    step: int
    last_used: int | None
    """The value before the next one that it will give out. None if the role may not read it."""

    def is_behind(self, other: "_Sequence") -> bool:
        """Return True if it may give out a value that `other` has used."""
        if self.last_used is None:  # Then the application does not use it.
            return False
        if other.last_used is None:
            return True
        return (other.last_used - self.last_used) * self.step > 0  # A sequence may count down.


def advance(server: Server, old: str, restored: str) -> None:
    """Advance each sequence of the database `restored` to its namesake's value in `old`.

    No sequence is ever set back, so this can be repeated. Raises OpsError, after advancing all
    that it can, if one is still behind.
    """
    before = _read(server, old)
    if not before:
        return
    statements = []
    for name in _list_behind(_read(server, restored), before):
        if (value := before[name].last_used) is not None:
            statements.append(
                f"{_LOCK_TIMEOUT} SELECT 1 FROM setval({quote_literal(name)}, {value})"
            )
    if behind := _list_behind(_read(server, restored, *statements), before):
        raise OpsError(f"these sequences could not be advanced: {sanitize(', '.join(behind))}")


def _list_behind(restored: dict[str, _Sequence], old: dict[str, _Sequence]) -> list[str]:
    return sorted(name for name in restored.keys() & old if restored[name].is_behind(old[name]))


def _read(server: Server, database: str, *first: str) -> dict[str, _Sequence]:
    """Return a database's sequences by name, after running the statements `first`."""
    rows = server.query(database, _POSITIONS, first=first)["sequences"]
    return {sequence.name: sequence for sequence in map(_Sequence._make, rows)}
