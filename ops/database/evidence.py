"""Shows which code ran on the data in a backup. The operator chooses, unless that is certain."""

from __future__ import annotations

import shlex
from datetime import datetime, timedelta
from textwrap import indent
from typing import Final, NamedTuple

from honeydue import suggest
from honeydue.release.history.history import History
from honeydue.release.history.revision import Revision
from honeydue.release.history.switch import Switch
from ops.terminal import say, table
from ops.vendors.backups import ResticSnapshot

_LONGEST_RUN: Final = timedelta(hours=2)
"""How long a deploy may have taken if the history does not say when it ended."""
_AROUND: Final = 3
"""The number of revisions to list on each side of the backup."""


class Choice(NamedTuple):
    revision: Revision
    has_run: bool
    """True if its deploy had succeeded on this database, so the backup has its migrations."""


def choices(history: History, backup: ResticSnapshot) -> list[Choice]:
    """Return one revision for each code that the backup's schema may belong to, oldest first.

    A single choice that `has_run` is certain.
    """
    earlier = [run for run in _before(history, backup) if run.has_started]
    own = [run for run in history.revisions if run.backup == backup.id]
    finished = [run for run in earlier if run.has_succeeded and (own or _had_ended(run, backup))]
    if not finished:
        return [Choice(run, has_run=False) for run in _distinct(earlier or history.restorable[:1])]
    last = ([run for run in finished if run.database == backup.database] or finished)[-1]
    # A deploy backs up the database that it will use, and gives its address to the nightly backup.
    later = [run for run in _before(history, backup) if run.number > last.number]
    databases = {backup.database or run.database for run in own or [last, *later]}
    there = [run for run in earlier if run.database in databases]
    since = min((run.number for run in there if run.code == last.code), default=0)
    # A rollback does not undo a migration, so every release since this code's first one counts.
    candidates = [run for run in there if run.number >= since]
    proven = [run.code for run in finished if {run.database} == databases]
    return [Choice(run, run.code in proven) for run in _distinct([*candidates, last])]


def _before(history: History, backup: ResticSnapshot) -> list[Revision]:
    """Return the deploys that began before the backup. A deploy's own backup predates it."""
    releases = [run for run in history.revisions if run.release]
    for index, run in enumerate(releases):
        if run.backup == backup.id:
            return releases[:index]
    return [run for run in releases if datetime.fromisoformat(run.time) <= backup.at]


def _had_ended(run: Revision, backup: ResticSnapshot) -> bool:
    if run.ended:
        return datetime.fromisoformat(run.ended) <= backup.at
    return datetime.fromisoformat(run.time) + _LONGEST_RUN <= backup.at


def _distinct(revisions: list[Revision]) -> list[Revision]:
    return list({frozenset(run.code): run for run in revisions}.values())


def show_how_to_switch(history: History, backup: ResticSnapshot, switch: Switch) -> None:
    """Print the revisions around the backup, and the command `switch` with each choice of code."""
    found = choices(history, backup)
    say("\n" + indent(_timeline(history, backup, found), "  "))
    restored = shlex.quote(f"{switch.host}/{switch.name}".removeprefix("/"))
    say("\nNothing uses the restored database yet. To look at its rows:")
    say(f"  {suggest.ops('database psql', database=restored)}")
    if switch.direct_host:
        say("If the new server has a connection pooler, pass its address as --host.")
    is_certain = len(found) == 1 and found[0].has_run
    if not is_certain:
        say("The history does not prove which code belongs to this data, so you must choose.")
    offered = [choice for choice in found if not history.has_abandoned(choice.revision.code)]
    for revision, has_run in found:
        if history.has_abandoned(revision.code):
            say(f"The backup may have the migrations of {revision}, which you have rolled back.")
            continue
        effect = "ran on this data" if has_run else "will migrate this data, unless it already has"
        code = str(revision.number) if revision.release in history.releases else revision.commit
        say(f"To switch to it with the code of {revision}, which {effect}:")
        say(f"  {switch.model_copy(update={'code': code or switch.code}).command}")
    if not (is_certain and offered):
        say("To choose another revision or commit, which will migrate this data if it is newer:")
        say(f"  {switch.command}")


def _timeline(history: History, backup: ResticSnapshot, found: list[Choice]) -> str:
    before = _before(history, backup)
    after = [run for run in history.revisions if run.release and run not in before]
    shown = [*before[-_AROUND:], *(choice.revision for choice in found)]
    rows = [_row(run) for run in before if run in shown]
    taken = f"{backup.at:%Y-%m-%d %H:%M}"
    rows.append(("", taken, "this backup", "", "", "", backup.database or "unknown"))
    rows += map(_row, after[:_AROUND])
    head = ("Revision", "Started (UTC)", "Action", "Status", "Commit", "preDeploy", "Database")
    return table(head, rows)


def _row(run: Revision) -> tuple[str, ...]:
    time, migrations = run.time[:16].replace("T", " "), ", ".join(run.migrations)
    cells = (str(run.number), time, run.action, run.status, run.commit, migrations, run.database)
    return tuple(cell or "-" for cell in cells)
