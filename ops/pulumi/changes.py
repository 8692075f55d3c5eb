"""Pulumi.<stack>.yaml, as the operator's commands read and change it."""

from __future__ import annotations

import copy
import re
from collections.abc import Mapping
from typing import Any, Final

from honeydue.clients.kubernetes import dig
from honeydue.config import stacks
from honeydue.config.services import REDIS, Table
from honeydue.config.settings import read_table
from ops.pulumi.stack import Stack, keep
from ops.terminal import say

RELEASE: Final = "honeydue:release"
IMAGES: Final = "honeydue:images"
SERVICES: Final = "honeydue:services"
ENVIRONMENT: Final = "honeydue:environment"
SECRETS: Final = "honeydue:secrets"
SKIP_PRE_DEPLOY: Final = "honeydue:skipPreDeploy"
RETAINED_HOSTS: Final = "honeydue:dns.retainedHosts"
K3S: Final = "honeydue:k3s"
WRITING_TOKEN: Final = "honeydue:registry.token"
READING_TOKEN: Final = "docker:registryAuth[0].password"
RECORDED: Final = (RELEASE, IMAGES, SKIP_PRE_DEPLOY, RETAINED_HOSTS)
"""The settings in which the commands record what they have done."""
_ENCRYPTED: Final = (SECRETS, SKIP_PRE_DEPLOY)
_DATABASE: Final = ("DB_HOST", "DB_PORT", "DB_SSLMODE", "POSTGRES_DB", "POSTGRES_USER")

Change = Mapping[str, Any]
"""`honeydue:environment.EMAIL_PORT` → its new value; None removes it."""
Config = Mapping[str, Any]
"""All settings of a stack, as `Stack.config` has them."""


def table_of(config: Config, stack: str = stacks.PRODUCTION) -> Table:
    """The rows, as far as they are right. Only their hosts depend on the `stack`."""
    return read_table(stack, config)[0]


def write(stack: Stack, change: Change) -> None:
    """Writes the values that differ. Each secret takes a second."""
    now = stack.config(secrets=any(path.startswith(_ENCRYPTED) for path in change))
    for path, new in change.items():
        old = value(now, path)
        if new is None and old is not None:
            stack.unset(path)
        elif new is not None and new != old:
            stack.set(path, new, secret=path.startswith(_ENCRYPTED))


def applied(config: Config, change: Change) -> Config:
    """A copy of the settings with this change. Its paths have no number in them."""
    result = copy.deepcopy(dict(config))
    for path, new in change.items():
        *parents, last = path.split(".")
        section = result
        for key in parents:
            section[key] = section.get(key) or {}
            section = section[key]
        if new is None:
            section.pop(last, None)
        else:
            section[last] = copy.deepcopy(new)
    return result


def difference(old: Config, new: Config) -> Change:
    """The change that turns the table, the variables and the secrets of `old` into those of `new`.
    A release of version 1.0 has no table, and differs from none."""
    change: dict[str, Any] = {}
    for setting in (ENVIRONMENT, SECRETS):
        before, after = (config.get(setting) or {} for config in (old, new))
        # After a change of the passphrase, Pulumi's history has an error text for the secrets.
        if isinstance(before, dict) and isinstance(after, dict):
            keys = [key for key in before | after if str(before.get(key)) != str(after.get(key))]
            change |= {f"{setting}.{key}": after.get(key) for key in keys}
    before, after = old.get(SERVICES), new.get(SERVICES)
    if isinstance(before, dict) and isinstance(after, dict):
        for row in before | after:
            was, now = before.get(row), after.get(row)
            if isinstance(was, dict) and isinstance(now, dict):
                fields = [field for field in was | now if was.get(field) != now.get(field)]
                change |= {f"{SERVICES}.{row}.{field}": now.get(field) for field in fields}
            elif was != now:
                change[f"{SERVICES}.{row}"] = now
    return change


def with_dependencies(change: Change, now: Config, other: Config) -> Change:
    """Adds the rows and secrets that the table would name and lack after a partial change. They
    stay as they are `now`, or else come from `other`."""
    while True:
        after = applied(now, change)
        rows = table_of(after).values()
        needed = {f"{SERVICES}.{name}" for row in rows for name in row.calls if name != REDIS}
        needed |= {f"{SECRETS}.{name}" for row in rows for name in row.named_secrets}
        missing = {
            path: kept
            for path in sorted(needed)
            if value(after, path) is None and (kept := value(now, path) or value(other, path))
        }
        if not missing:
            return change
        change = {**change, **missing}


def is_variable(path: str) -> bool:
    """True for a shared variable, and for the variables of a row."""
    return bool(re.fullmatch(rf"{ENVIRONMENT}\..+|{SERVICES}\.[^.]+\.environment", path))


def is_credential(path: str) -> bool:
    """True for secrets and the database's address. Their old values may not work any more."""
    return path.startswith(SECRETS) or path.removeprefix(f"{ENVIRONMENT}.") in _DATABASE


def take_back(stack: Stack, tried: Config, back: Change) -> None:
    """After a rollback, removes the failed release's settings from Pulumi.<stack>.yaml. Otherwise
    the next `pulumi up` would deploy them again. Later edits are kept."""
    stack.forget()
    mine = stack.config(secrets=True)
    change = {
        path: back[path]
        for path in back
        if path in RECORDED or value(mine, path) == value(tried, path)
    }
    names = [path for path in change if path not in RECORDED]
    if names:
        say(f"Taken back in {stack.file.name}: {', '.join(sorted(names))}")
        say(f"Your version of the file: {keep(stack.file.name, stack.file.read_text())}")
    write(stack, change)


def value(config: Config, path: str) -> Any:
    """`docker:registryAuth[0].password`; None where there is no such setting."""
    section: Any = config
    for part in re.findall(r"[^.\[\]]+", path):
        section = dig(section, int(part) if isinstance(section, list) else part)
    return section
