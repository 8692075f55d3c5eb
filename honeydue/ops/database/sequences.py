"""Keeps a restored database from giving out the IDs that the old one has used since the backup.

Tokens, webhooks and copied rows may still hold such an ID, and would then mean another user.

A sequence continues exactly where its namesake in the old database has stopped. That is unknown
after a restore at the vendor, if the old database was dropped, if a migration has renamed the
sequence, or if the damage has reset it. It then skips more values than the application is likely to
have used.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from honeydue.clients.kubernetes.log_lines import sanitize
from honeydue.errors import OpsError
from honeydue.local.waiting import Report
from honeydue.ops.database.server import Server, quote_literal
from honeydue.release.history.switch import Switch

SKIPPED_VALUES: Final = 100_000
PAGE: Final = "docs/incidents/restore.md#ids-after-a-restore"

# The site is down meanwhile, so no statement waits long for a session that has locked a sequence.
_LOCK_TIMEOUT: Final = "SET LOCAL lock_timeout = '5s';"
# A sequence may be wider than a column that it fills, as after ALTER COLUMN … TYPE smallint. So
# `capacities` has the largest value of each column that owns a sequence or has it as its default.
# This reads each sequence itself, because pg_sequences has no value for one that was restarted.
# It leaves out the schemas that the role may not use, such as the vendor's own.
_POSITIONS: Final = f"""{_LOCK_TIMEOUT} WITH columns (sequence, attrelid, attnum) AS (
  SELECT objid, refobjid, refobjsubid FROM pg_depend WHERE classid = 'pg_class'::regclass
  UNION SELECT refobjid, adrelid, adnum FROM pg_depend JOIN pg_attrdef ON pg_attrdef.oid = objid
    WHERE classid = 'pg_attrdef'::regclass),
capacities AS (
  SELECT sequence, min(CASE attlen WHEN 2 THEN 32767 WHEN 4 THEN 2147483647 END) AS capacity
  FROM columns JOIN pg_attribute USING (attrelid, attnum) GROUP BY sequence),
sequences AS (
  SELECT format('%I.%I', nspname, relname) AS name, seqincrement AS step, seqcycle AS cycles,
    CASE WHEN seqincrement > 0 THEN least(seqmax, capacity) ELSE greatest(seqmin, -capacity) END
      AS final,
    has_sequence_privilege(seqrelid, 'SELECT') AS is_readable
  FROM pg_sequence JOIN pg_class ON pg_class.oid = seqrelid
  JOIN pg_namespace ON pg_namespace.oid = relnamespace LEFT JOIN capacities ON sequence = seqrelid
  WHERE relpersistence <> 't' AND has_schema_privilege(relnamespace, 'USAGE'))
SELECT jsonb_build_object('sequences', ARRAY(SELECT jsonb_build_array(name, step, final, cycles,
  CASE WHEN is_readable THEN (xpath('//used/text()', query_to_xml(format(
    'SELECT last_value::numeric - (NOT is_called)::int * (%s) AS used FROM %s', step, name),
    false, true, '')))[1]::text::numeric END) FROM sequences))"""


class _Sequence(NamedTuple):
    name: str
    """With its schema, and quoted for SQL."""
    step: int
    """Negative if it counts down."""
    final: int
    """The last value that it may give out, and that its columns can hold."""
    cycles: bool
    last_used: int | None
    """The value before the next one that it will give out. None if the role may not read it."""

    def has_reached(self, value: int | None) -> bool:
        """Return True if it certainly gives out only values that come after this one."""
        if self.last_used is None or value is None:
            return False
        return (self.last_used - value) * self.step >= 0

    def has_passed(self, value: int) -> bool:
        """Return True if it has certainly used a value that comes after this one."""
        return self.has_reached(value) and self.last_used != value

    def find_value_after_a_skip(self, used: int | None) -> int | None:
        """Return the value that ends a skip, or None if this sequence must not or cannot skip.

        `used` is a value that the old database has reached, if one is known.
        """
        if self.cycles or self.last_used is None:  # One that cycles is meant to repeat its values.
            return None
        start = self.last_used if used is None or self.has_reached(used) else used
        values_left = (self.final - start) // self.step
        skipped = min(SKIPPED_VALUES, values_left // 2)
        return start + skipped * self.step if skipped > 0 else None


class Targets(NamedTuple):
    """The value that each sequence of a restored database must reach, by the sequence's name."""

    database: str
    sequences: Mapping[str, _Sequence]
    """All of them, as they are now. One that must not or cannot skip has no target."""
    exact: dict[str, int]
    skips: dict[str, int]
    """The targets of those whose old value is unknown. Store them as `Switch.skips`."""


def choose_targets(server: Server, switch: Switch, old: str, report: Report) -> Targets:
    """Read the sequences, and return their targets. This changes nothing. Raises OpsError.

    `old` is the old database's present name, or "" if there is none.
    """
    database = switch.restored or server.live
    used = _read_used_values(server, old, report) if old else {}
    sequences = _read(server, database)
    exact = {} if switch.follows_the_vendor else _drop_reset_values(used, sequences)
    skips = dict(switch.skips)
    for name in sorted(sequences.keys() - exact.keys() - skips.keys()):
        value = sequences[name].find_value_after_a_skip(used.get(name))
        if value is not None:
            skips[name] = value
    return Targets(database, sequences, exact, skips)


def _drop_reset_values(
    used: Mapping[str, int], restored: Mapping[str, _Sequence]
) -> dict[str, int]:
    """Return the old database's values, except those that are behind the restored ones.

    Such a sequence was reset after the backup, by TRUNCATE … RESTART IDENTITY or by creating its
    table again. Its value does not show how far it had got before that.
    """
    return {
        name: value
        for name, value in used.items()
        if name in restored and not restored[name].has_passed(value)
    }


def advance(server: Server, targets: Targets) -> None:
    """Advance each sequence to its target.

    No sequence is ever set back, so this can be repeated. Raises OpsError, after advancing all
    that it can, if one may still give out a value that the old database has used.
    """
    sequences, values = targets.sequences, targets.skips | targets.exact
    statements = [
        f"{_LOCK_TIMEOUT} SELECT 1 FROM setval({quote_literal(name)}, {values[name]})"
        for name in _list_behind(sequences, values)
        if name in values and sequences[name].last_used is not None
    ]
    if statements:
        sequences = _read(server, targets.database, *statements)
    if behind := _list_behind(sequences, values):
        raise OpsError(f"these sequences were not advanced: {sanitize(', '.join(behind))}")


def _list_behind(sequences: Mapping[str, _Sequence], targets: Mapping[str, int]) -> list[str]:
    """Return the names of the sequences that have no target, or have not reached it."""
    return sorted(name for name in sequences if not sequences[name].has_reached(targets.get(name)))


def _read_used_values(server: Server, old: str, report: Report) -> dict[str, int]:
    """Return the last used value of each sequence that can be read in the old database."""
    try:
        sequences = _read(server, old).values()
    except OpsError as error:  # The damage may be the reason for the switch.
        report(f"the old database's sequences cannot be read: {error.what}")
        return {}
    return {
        sequence.name: sequence.last_used
        for sequence in sequences
        if sequence.last_used is not None
    }


def _read(server: Server, database: str, *first: str) -> dict[str, _Sequence]:
    """Return a database's sequences by name, after running the statements `first`."""
    rows = server.query(database, _POSITIONS, first=first)["sequences"]
    return {sequence.name: sequence for sequence in map(_Sequence._make, rows)}
