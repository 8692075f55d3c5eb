"""The releases in Pulumi's own history, each with the configuration that it ran with."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any, Final

from honeydue.errors import OpsError
from honeydue.kubernetes.catalogue import GATEKEEPER, TAG_ANNOTATION
from ops.common.cluster import Cluster, dig
from ops.common.settings import IMAGES, RELEASE
from ops.common.stack import Update

_UNDONE: Final = re.compile(r"undo (?:deploy|roll back to) (\w+)")


@dataclass(frozen=True)
class Release:
    """One `pulumi up`. `config`: the configuration that it ran with."""

    commit: str
    at: datetime
    result: str  # succeeded, failed, rolled back, in-progress
    message: str
    config: Mapping[str, Any] = field(repr=False)


def undo_message(title: str, why: str) -> str:
    """The message of an automatic rollback, by which `releases` knows what it took back."""
    return f"undo {title}: {why}"


def releases(updates: Iterable[Update]) -> list[Release]:
    """Newest first, as `updates` are."""
    found: list[Release] = []
    taken_back: set[str] = set()  # commits that a later update rolled back
    for update in updates:
        config = {key: _value(each.value) for key, each in update.config.items()}
        commit = str(config.get(RELEASE) or "")
        if update.kind != "update" or not commit:
            continue
        result = update.result
        if commit in taken_back:
            taken_back.remove(commit)
            result = "rolled back"
        if match := _UNDONE.match(update.message):
            taken_back.add(match[1])
        at = update.start_time.replace(tzinfo=UTC)
        found.append(Release(commit, at, result, update.message.partition("\n")[0], config))
    return found


def _value(text: str) -> Any:
    """Pulumi writes objects as JSON."""
    return json.loads(text) if text.startswith("{") else text


def last_good(found: Iterable[Release]) -> Release | None:
    """The newest that succeeded."""
    return next((each for each in found if each.result == "succeeded"), None)


def good_before(found: Sequence[Release], running: str) -> Release | None:
    """The last good release before `running`. Skips those that a rollback has already left."""
    left = any(each.commit == running for each in found)  # newer ones failed, and changed nothing
    for each in found:
        if each.commit == running:
            left = each.message.startswith(("roll back to ", "undo "))
        elif each.result == "succeeded" and not left:
            return each
    return None


def find(found: Sequence[Release], wanted: str) -> Release:
    """By its commit, short or whole."""
    for each in found:
        if len(wanted) >= 7 and each.commit.startswith(wanted[:7]):
            return each
    raise OpsError(f"no release {wanted} ever ran", "python -m ops releases lists them")


def images_of(found: Iterable[Release], commit: str) -> Mapping[str, str] | None:
    """The digests of a release. They are in the configuration of the update after it."""
    named = (each.config.get(IMAGES) or {} for each in found)
    return next((images for images in named if images.get("commit") == commit), None)


def running(cluster: Cluster) -> str | None:
    """The commit that the services run, or are being changed to."""
    deployment = cluster.find("deployment", GATEKEEPER)
    commit: str | None = dig(deployment, "metadata", "annotations", TAG_ANNOTATION)
    return commit
