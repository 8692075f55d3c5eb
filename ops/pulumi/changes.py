"""Pulumi.<stack>.yaml, as the operator's commands read and change it."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from honeydue.k3s.cluster import Cluster
from honeydue.kubernetes.client import dig, name_of
from ops.cluster.diagnosis import moment
from ops.pulumi.stack import Stack, keep
from ops.terminal import say

RELEASE: Final = "honeydue:release"
IMAGES: Final = "honeydue:images"
ENVIRONMENT: Final = "honeydue:environment"
SECRETS: Final = "honeydue:secrets"
K3S: Final = "honeydue:k3s"
MOVE: Final = "honeydue:move"
_DATABASE: Final = ("DB_HOST", "DB_PORT", "DB_SSLMODE", "POSTGRES_DB", "POSTGRES_USER")
_HASHED: Final = re.compile(r"honeydue-(config-\w+|secrets)-[0-9a-f]+")

Change = Mapping[str, Any]
"""`honeydue:environment.EMAIL_PORT` → its new value; None removes it."""


def write(stack: Stack, change: Change) -> None:
    """Writes the values that differ. Each one may take a second."""
    now = stack.config(secrets=any(path.startswith(SECRETS) for path in change))
    for path, new in change.items():
        old = value(now, path)
        if new is None and old is not None:
            stack.unset(path)
        elif new is not None and new != old:
            stack.set(path, new, secret=path.startswith(SECRETS))


def difference(old: Change, new: Change) -> Change:
    """The change that turns the variables and secrets of `old` into those of `new`."""
    change: dict[str, Any] = {}
    for setting in (ENVIRONMENT, SECRETS):
        before, after = (config.get(setting) or {} for config in (old, new))
        # After a change of the passphrase, Pulumi's history has an error text for the secrets.
        if isinstance(before, dict) and isinstance(after, dict):
            keys = [key for key in before | after if str(before.get(key)) != str(after.get(key))]
            change |= {f"{setting}.{key}": after.get(key) for key in keys}
    return change


def is_login(path: str) -> bool:
    """True for secrets and the database's address. Their old values may not work any more."""
    return path.startswith(SECRETS) or path.rpartition(".")[2] in _DATABASE


def take_back(stack: Stack, tried: Change, back: Change) -> None:
    """After a rollback, removes the failed release's settings from Pulumi.<stack>.yaml. Otherwise
    the next `pulumi up` would deploy them again. Later edits are kept."""
    stack.forget()
    mine = stack.config(secrets=True)
    change = {
        path: back[path]
        for path in back
        if path in (RELEASE, IMAGES) or value(mine, path) == value(tried, path)
    }
    names = [path for path in change if path not in (RELEASE, IMAGES)]
    if names:
        say(f"Taken back in {stack.file.name}: {', '.join(sorted(names))}")
        say(f"Your version of the file: {keep(stack.file.name, stack.file.read_text())}")
    write(stack, change)


def value(config: Change, path: str) -> Any:
    """`docker:registryAuth[0].password`; None where there is no such setting."""
    found: Any = config
    for part in re.findall(r"[^.\[\]]+", path):
        found = dig(found, int(part) if isinstance(found, list) else part)
    return found


def prune(cluster: Cluster) -> None:
    """Deletes the application's old ConfigMaps and Secrets. Keeps those that a ReplicaSet names,
    for `kubectl rollout undo`, and those of the last hour, which may belong to a running update."""
    objects = cluster.get("ConfigMap", "Secret", "ReplicaSet", "Pod")
    named = json.dumps([objects["ReplicaSet"], objects["Pod"]])
    for kind in ("ConfigMap", "Secret"):
        for each in objects[kind]:
            name, created = name_of(each), moment(dig(each, "metadata", "creationTimestamp"))
            old = created and datetime.now(UTC) - created > timedelta(hours=1)
            if old and name not in named and _HASHED.fullmatch(name):
                cluster.delete(kind, name)


def unfinished_move(stack: Stack) -> str:
    """The command that brings the worker to the users; "" when it is there."""
    move = stack.config().get(MOVE)
    if not move or move["users"] == move["worker"]:
        return ""
    return "python -m ops move" + (" --back" if move["users"] == "old" else "")
