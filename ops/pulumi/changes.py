"""Pulumi.<stack>.yaml, as the operator's commands read and change it."""

from __future__ import annotations

from typing import Final

from honeydue.config import preset, stacks
from honeydue.config.changes import ENCRYPTED, INHERITED_VALUES, Change, Config, value
from honeydue.config.services import Table
from honeydue.config.settings import read_table
from ops.pulumi.stack import Stack

K3S: Final = "honeydue:k3s"
WRITING_TOKEN: Final = "honeydue:registry.token"
READING_TOKEN: Final = "docker:registryAuth[0].password"
_ENCRYPTED: Final = (*ENCRYPTED, INHERITED_VALUES)


def table_of(config: Config, stack: str = stacks.PRODUCTION) -> Table:
    """The rows, as far as they are right. Only their hosts depend on the `stack`."""
    return read_table(stack, config)[0]


def database_setting(config: Config, part: str) -> str:
    """Return the path of the one setting that says this part of the database."""
    return f"honeydue:{'.'.join(preset.database_place(part, table_of(config)))}"


def write(stack: Stack, change: Change) -> None:
    """Writes the values that differ. Each secret takes a second."""
    now = stack.config(secrets=any(path.startswith(_ENCRYPTED) for path in change))
    for path, new in change.items():
        old = value(now, path)
        if new is None and old is not None:
            stack.unset(path)
        elif new is not None and new != old:
            stack.set(path, new, secret=path.startswith(_ENCRYPTED))
