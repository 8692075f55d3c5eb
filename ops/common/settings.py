"""Pulumi.<stack>.yaml, as the operator's commands read and change it."""

from __future__ import annotations

import json
import os
import re
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Final

from ops.common.cluster import Cluster, dig, name_of
from ops.common.diagnosis import moment
from ops.common.stack import Stack

RELEASE: Final = "honeydue:release"
IMAGES: Final = "honeydue:images"
ENVIRONMENT: Final = "honeydue:environment"
SECRETS: Final = "honeydue:secrets"
MOVE: Final = "honeydue:move"
_DATABASE: Final = ("DB_HOST", "DB_PORT", "DB_SSLMODE", "POSTGRES_DB", "POSTGRES_USER")
_HASHED: Final = re.compile(r"honeydue-(config-\w+|secrets)-[0-9a-f]+")

Change = Mapping[str, Any]
"""`honeydue:environment.EMAIL_PORT` → its new value; None removes it."""


@contextmanager
def draft(stack: Stack) -> Iterator[None]:
    """Inside, the stack reads and writes a copy of its settings file. So a run that fails or is
    killed leaves the operator's own file as it was."""
    own = stack.file
    with tempfile.TemporaryDirectory(prefix="honeydue-settings-") as folder:  # its mode is 0700
        copy = Path(folder) / own.name
        copy.write_bytes(own.read_bytes())
        stack.use(copy)
        try:
            yield
        finally:
            stack.use(own)


def write(stack: Stack, change: Change) -> None:
    """Only values that differ: each one may cost a second."""
    now = stack.config(secrets=any(path.startswith(SECRETS) for path in change))
    for path, new in change.items():
        old = value(now, path)
        if new is None and old is not None:
            stack.unset(path)
        elif new is not None and new != old:
            stack.set(path, new, secret=path.startswith(SECRETS))


def difference(old: Mapping[str, Any], new: Mapping[str, Any], *settings: str) -> Change:
    """What turns the configuration `old` into `new`, for these settings."""
    change: dict[str, Any] = {}
    for setting in settings:
        before, after = (config.get(setting) or {} for config in (old, new))
        if isinstance(before, dict) and isinstance(after, dict):
            keys = [key for key in before | after if before.get(key) != after.get(key)]
            change |= {f"{setting}.{key}": after.get(key) for key in keys}
        elif before != after:
            change[setting] = after or None
    return change


def without_the_database(change: Change) -> Change:
    """An earlier release must not send users back to a database that was replaced since."""
    kept = {f"{ENVIRONMENT}.{name}" for name in _DATABASE}
    return {path: value for path, value in change.items() if path not in kept}


def take_back(stack: Stack, tried: Change, back: Change) -> None:
    """After a rollback, the settings that production does not have leave the operator's file, too:
    the next `pulumi up` would bring them again. A newer edit stays."""
    mine = stack.config(secrets=True)
    change = {
        path: back[path]
        for path in back
        if path in (RELEASE, IMAGES) or value(mine, path) == value(tried, path)
    }
    names = [path for path in change if path not in (RELEASE, IMAGES)]
    if names:
        print(f"\n{stack.file.name} had settings that production does not have. Taken back:")
        print(*(f"    {name.removeprefix('honeydue:')}" for name in sorted(names)), sep="\n")
        print(f"Your version of the file: {keep(stack.file.name, stack.file.read_text())}")
    write(stack, change)


def value(config: Change, path: str) -> Any:
    """`docker:registryAuth[0].password`; None where there is no such setting."""
    found: Any = config
    for part in re.findall(r"[^.\[\]]+", path):
        found = dig(found, int(part) if isinstance(found, list) else part)
    return found


def keep(name: str, text: str) -> Path:
    """A copy of something that the operator may need again."""
    state = os.environ.get("XDG_STATE_HOME") or Path.home() / ".local" / "state"
    file = Path(state) / "honeydue" / f"{datetime.now():%Y-%m-%dT%H-%M-%S}-{name}"
    file.parent.mkdir(parents=True, exist_ok=True)
    file.touch(mode=0o600)
    file.write_text(text)
    return file


def prune(cluster: Cluster) -> None:
    """Deletes the application's old ConfigMaps and Secrets. Keeps those that a ReplicaSet names,
    for `kubectl rollout undo`, and those of the last hour, which may belong to a running update."""
    objects = cluster.get("configmaps", "secrets", "replicasets", "pods")
    named = json.dumps([objects["ReplicaSet"], objects["Pod"]])
    for kind in ("ConfigMap", "Secret"):
        for each in objects[kind]:
            name, created = name_of(each), moment(dig(each, "metadata", "creationTimestamp"))
            old = created and datetime.now(UTC) - created > timedelta(hours=1)
            if old and name not in named and _HASHED.fullmatch(name):
                cluster.kubectl("delete", kind, name)


def unfinished_move(stack: Stack) -> str:
    """The command that brings the worker to the users; "" when it is there."""
    move = stack.config().get(MOVE)
    if not move or move["users"] == move["worker"]:
        return ""
    return "python -m ops move" + (" --back" if move["users"] == "old" else "")
