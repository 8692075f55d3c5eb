"""The releases in Pulumi's own history, each with the configuration that it ran with."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from typing import Any, Final

from honeydue.application.manifests import GATEKEEPER, TAG_ANNOTATION
from honeydue.errors import OpsError
from honeydue.k3s.cluster import Cluster
from honeydue.kubernetes.client import Object, dig
from ops.pulumi.changes import IMAGES, RELEASE, Change, difference
from ops.pulumi.stack import Stack

UNDO: Final = "undo "
ROLL_BACK: Final = "roll back to "
"""The prefixes of the messages of an automatic rollback, and of `ops rollback`."""


@dataclass(frozen=True)
class PastRelease:
    """One `pulumi up`. `config`: the configuration that it ran with."""

    commit: str
    at: datetime
    result: str  # succeeded, failed, rolled back, in-progress
    message: str
    config: Mapping[str, Any] = field(repr=False)
    left: datetime | None = None  # when it was rolled back

    def is_like(self, config: Change) -> bool:
        """True for the same commit with the same variables and secrets."""
        return self.commit == str(config.get(RELEASE)) and not difference(self.config, config)


def releases(stack: Stack, limit: int = 30, *, secrets: bool = False) -> list[PastRelease]:
    """The newest come first."""
    found: list[PastRelease] = []
    for update in reversed(stack.history(limit, secrets=secrets)):
        config = {key: _value(each.value) for key, each in update.config.items()}
        if update.kind == "update" and RELEASE in config:
            at, message = update.start_time.replace(tzinfo=UTC), update.message.partition("\n")[0]
            release = PastRelease(str(config[RELEASE]), at, update.result, message, config)
            if message.startswith(UNDO) and found:
                found[0] = replace(found[0], result="rolled back", left=at)
            elif message.startswith(ROLL_BACK) and release.result == "succeeded":
                _mark_left(found, release)
            found.insert(0, release)
    return found


def _mark_left(earlier: list[PastRelease], rollback: PastRelease) -> None:
    """Marks the releases between a rollback and its target. No later rollback returns to them."""
    same_commit = [n for n, each in enumerate(earlier) if each.commit == rollback.commit]
    same = [n for n in same_commit if earlier[n].is_like(rollback.config)]
    for number in range((same or same_commit or [0])[0]):
        earlier[number] = replace(earlier[number], result="rolled back", left=rollback.at)
    if same_commit and not same:  # it has kept newer secrets, and takes its target's place
        earlier[same_commit[0]] = replace(earlier[same_commit[0]], config=rollback.config)


def _value(text: str) -> Any:
    """Pulumi writes objects as JSON."""
    return json.loads(text) if text.startswith("{") else text


def last_good(found: Iterable[PastRelease]) -> PastRelease | None:
    """The newest that succeeded."""
    return next((each for each in found if each.result == "succeeded"), None)


def good_before(found: Sequence[PastRelease], config: Change) -> PastRelease | None:
    """The last good release that has another commit, or other settings."""
    return last_good(each for each in found if not each.is_like(config))


def find(found: Sequence[PastRelease], wanted: str) -> PastRelease:
    """Finds a release by its commit, short or whole."""
    for each in sorted(found, key=lambda each: each.result != "succeeded"):
        if len(wanted) >= 7 and each.commit.startswith(wanted[:7]):
            return each
    raise OpsError(f"no release {wanted} ever ran", "python -m ops releases lists them")


def way_back(found: Sequence[PastRelease], target: PastRelease, now: Change) -> Change:
    """The change of the configuration `now` that brings a release back."""
    change = {RELEASE: target.commit, **difference(now, target.config)}
    # The digests of a release are in the configuration of the update after it.
    later = [each.config for each in reversed(found) if each.at > target.at]
    for config in (*later, now, target.config):
        if dig(config, IMAGES, "commit") == target.commit:
            return change | {IMAGES: config[IMAGES]}
    return change


def running(cluster: Cluster) -> str | None:
    """The commit that the services run, or are being changed to."""
    return commit_of(cluster.find("Deployment", GATEKEEPER))


def commit_of(deployment: Object) -> str | None:
    """None for a Deployment that is missing, or that belongs to no release."""
    commit: str | None = dig(deployment, "metadata", "annotations", TAG_ANNOTATION)
    return commit
