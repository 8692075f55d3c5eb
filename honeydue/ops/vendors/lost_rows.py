"""Advises on the tables that a restore test has found with far fewer rows than the week before."""

import re
import shlex
from typing import Final

from honeydue import suggest
from honeydue.advice import Step
from honeydue.config.loading.messages import suggest_set_command
from honeydue.config.models.database import DatabaseBackups

_SHRUNKEN: Final = re.compile(
    r"""
    ( (?: "[^"]*" | [\w.] )+ )  # auth."Login Code", as database.sh prints it
    \ has\ \d+\ rows
    """,
    re.VERBOSE,
)


def advise_listing(stack: str, backups: DatabaseBackups, other: str, losses: str) -> list[Step]:
    """Return the step that lists the shrunken tables in `mayShrink`, if any is not listed yet.

    `losses` is what the restore test of the database `other` has printed.
    """
    listed = backups.list_shrinking_tables(other)
    # A setting must not begin or end with a quote, and the restore test needs none.
    shrunken = dict.fromkeys(table.replace('"', "") for table in _SHRUNKEN.findall(losses))
    tables = [table for table in shrunken if table not in listed]
    commands = []
    for index, table in enumerate(tables, start=len(backups.may_shrink)):
        entry = f"{other}:{table}" if other else table
        place = ("database", "backups", "mayShrink", index)
        commands.append(suggest_set_command(stack, place, shlex.quote(entry)))
    if not commands:
        return []
    deploy = suggest.ops("deploy", settings_only=True)
    purpose = f"to allow {', '.join(tables)} to shrink from week to week, as expiring codes do"
    return [Step(purpose, " && ".join([*commands, deploy]))]
