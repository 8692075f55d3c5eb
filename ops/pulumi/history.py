"""The releases in Pulumi's own history, each with the configuration that it ran with."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from itertools import takewhile
from typing import Any, Final

from honeydue.clients.cluster import Cluster
from honeydue.clients.kubernetes import FIELD_OWNER, TAG_ANNOTATION, Object, dig
from honeydue.clients.log_lines import sanitize
from honeydue.config import digests
from honeydue.errors import OpsError
from ops.pulumi.changes import IMAGES, RELEASE, SERVICES, Change, Config, applied, table_of
from ops.pulumi.scope import EVERYTHING, Scope
from ops.pulumi.stack import Stack

UNDO: Final = "undo "
ROLL_BACK: Final = "roll back to "
"""The prefixes of the messages of an automatic rollback, and of `ops rollback`."""
ERRORS: Final = "users got errors"
"""The result of an update that Pulumi calls "succeeded", after which a public URL failed. A tag of
the stack records it."""
_LONGEST_TAG: Final = 256  # characters


@dataclass(frozen=True)
class PastRelease:
    """One `pulumi up`. `config`: the configuration that it ran with."""

    commit: str  # empty when nothing is built
    at: datetime
    result: str  # succeeded, failed, ERRORS, rolled back, in-progress
    message: str
    config: Config = field(repr=False)
    left: datetime | None = None  # when it was rolled back
    scope: Scope = field(default=EVERYTHING, repr=False)
    tag: str = ""  # that records its ERRORS
    failing_rows: Sequence[str] = ()  # empty when that is not known
    by_ops: bool = False  # then its message names the command
    was_refreshed: bool = False  # `pulumi refresh` has changed the state after it

    def is_like(self, config: Config) -> bool:
        """True for the same commit with the same rows, variables and secrets, in its scope."""
        return not self.scope.difference(self.config, config)

    def is_good(self, now: Config) -> bool:
        """True when a rollback from `now` may go to it. The errors of a row that such a rollback
        leaves as it is do not count."""
        rows = set(self.failing_rows)
        if self.result != ERRORS or not rows or rows - table_of(self.config).keys():
            return self.result == "succeeded"
        scopes = [Scope.of_row(row, [self.config]) for row in rows]
        return not self.is_like(now) and not any(s.difference(now, self.config) for s in scopes)

    def __str__(self) -> str:
        return self.commit or f"the release of {self.at.astimezone():%d %b %H:%M}"


def updates(stack: Stack, limit: int = 30, *, secrets: bool = False) -> list[PastRelease]:
    """As Pulumi has recorded them. The newest come first."""
    with ThreadPoolExecutor() as pool:
        history, tags = pool.submit(stack.history, limit, secrets=secrets), stack.tags()
    recorded: list[PastRelease] = []
    for update in reversed(history.result()):
        config = {key: _value(setting.value) for key, setting in update.config.items()}
        if update.kind == "update" and config.keys() & {RELEASE, SERVICES}:
            at = update.start_time.replace(tzinfo=UTC)
            message = sanitize(update.message.partition("\n")[0])
            by_ops = update.environment.get("exec.kind", "").startswith("auto.")
            release = PastRelease("", at, update.result, message, config, by_ops=by_ops)
            recorded.insert(0, _with_errors(release, recorded[:1], tags))
        elif (
            update.kind == "refresh" and recorded and {*(update.resource_changes or ())} - {"same"}
        ):
            recorded[0] = replace(recorded[0], was_refreshed=True)
    return recorded


def _with_errors(
    release: PastRelease, before: Sequence[PastRelease], tags: Mapping[str, str]
) -> PastRelease:
    """A later `pulumi up` of the same release does not make it a good one."""
    names = [
        _tag(release),
        *(past.tag for past in before if past.tag and past.is_like(release.config)),
    ]
    tag = next((name for name in names if name in tags), "")
    result = ERRORS if tag and release.result == "succeeded" else release.result
    return replace(release, result=result, tag=tag, failing_rows=tags.get(tag, "").split()[1:])


def _tag(release: PastRelease) -> str:
    return f"honeydue:errors:{release.at:%Y%m%dT%H%M%S}"


def record_errors(stack: Stack, release: PastRelease, rows: Collection[str]) -> None:
    """No rollback goes to it any more, unless the operator names it. Needs the lock."""
    if release.result == "succeeded":
        text = " ".join(["rows:", *sorted(rows)])
        stack.tag(_tag(release), text if len(text) <= _LONGEST_TAG else "rows:")


def first_of_the_last(recorded: Sequence[PastRelease]) -> PastRelease:
    """The update that has brought the last release. Those after it inherit its tag."""
    same = takewhile(lambda update: update.is_like(recorded[0].config), recorded)
    return last_good(reversed(list(same))) or recorded[0]


def forget_errors(stack: Stack, release: PastRelease) -> None:
    """Its users get answers now. Needs the lock."""
    if release.tag:
        stack.tag(release.tag, None)


def timeline(recorded: Sequence[PastRelease], scope: Scope = EVERYTHING) -> list[PastRelease]:
    """The `updates` as releases of this scope, with their commits and what was rolled back."""
    history: list[PastRelease] = []
    for update in reversed(recorded):
        release = replace(update, commit=scope.commit(update.config), scope=scope)
        if release.message.startswith(UNDO) and history:
            history[0] = replace(history[0], result="rolled back", left=release.at)
        elif release.message.startswith(ROLL_BACK) and release.result in ("succeeded", ERRORS):
            _mark_left(history, release)
        history.insert(0, release)
    return history


def releases(stack: Stack, limit: int = 30, *, secrets: bool = False) -> list[PastRelease]:
    """The newest come first."""
    return timeline(updates(stack, limit, secrets=secrets))


def _mark_left(earlier: list[PastRelease], rollback: PastRelease) -> None:
    """Marks the releases between a rollback and its target. No later rollback returns to them."""
    same_commit = [n for n, release in enumerate(earlier) if release.commit == rollback.commit]
    same = [n for n in same_commit if earlier[n].is_like(rollback.config)]
    for number in range((same or same_commit or [0])[0]):
        earlier[number] = replace(earlier[number], result="rolled back", left=rollback.at)
    if same_commit and not same:  # it has kept newer secrets, and takes its target's place
        earlier[same_commit[0]] = replace(earlier[same_commit[0]], config=rollback.config)


def _value(text: str) -> Any:
    """Pulumi writes objects as JSON."""
    return json.loads(text) if text.startswith("{") else text


def last_good(history: Iterable[PastRelease]) -> PastRelease | None:
    """The newest that succeeded."""
    return next((past for past in history if past.result == "succeeded"), None)


def good_before(history: Sequence[PastRelease], config: Config) -> PastRelease | None:
    """The last good release that has another commit, or other settings."""
    return next(
        (past for past in history if past.is_good(config) and not past.is_like(config)), None
    )


def find(history: Sequence[PastRelease], wanted: str) -> PastRelease:
    """Finds a release by its commit, short or whole."""
    for release in sorted(history, key=lambda past: past.result != "succeeded"):
        if len(wanted) >= 7 and release.commit.startswith(wanted[:7]):
            return release
    raise OpsError(f"no release {wanted} ever ran", "ops releases lists them")


def way_back(history: Sequence[PastRelease], target: PastRelease, now: Config) -> Change:
    """The change of the settings `now` that brings a release back, in that release's scope."""
    change = target.scope.difference(now, target.config)
    after = applied(now, change)
    commits = {row.build.commit for row in table_of(after).values() if row.build}
    commits.add(str(after.get(RELEASE)))
    # The digests of a release are in the settings of the update after it.
    known: digests.Digests = {}
    for config in (*(release.config for release in reversed(history)), now):
        known |= digests.of_setting(config.get(IMAGES))
    needed = {key: digest for key, digest in known.items() if digests.commit_of(key) in commits}
    return {**change, IMAGES: needed} if needed else change


def edits_outside(scope: Scope, wanted: Config, recorded: Sequence[PastRelease]) -> Change:
    """Undoes the edits that a release of this scope leaves for later."""
    good = last_good(timeline(recorded))
    return scope.without_other_edits(wanted, good.config, recorded[0].config) if good else {}


def running(cluster: Cluster, scope: Scope, config: Config) -> str | None:
    """The commit that Pulumi has last given these rows. The primary gets it first. One that
    `kubectl rollout undo` has brought back does not count."""
    for row in scope.released(config):
        deployment = cluster.find("Deployment", row.name)
        writers = dig(deployment, "metadata", "managedFields") or ()
        annotation = ("fieldsV1", "f:metadata", "f:annotations", f"f:{TAG_ANNOTATION}")
        owners = {writer["manager"] for writer in writers if dig(writer, *annotation) is not None}
        if commit := commit_of(deployment):
            return commit if FIELD_OWNER in owners else None
    return None


def commit_of(deployment: Object) -> str | None:
    """None for a Deployment that is missing, or that belongs to no release."""
    commit = dig(deployment, "metadata", "annotations", TAG_ANNOTATION) or ""
    return commit if re.fullmatch(r"\w{1,40}", commit) else None
