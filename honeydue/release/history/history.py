"""The release history: an append-only list of revisions, one per Pulumi run that changed something.

This is plain data. store.py keeps it in Pulumi's state. "The history" in
docs/reference/deploys.md defines the words deployed, unfinished, live, target and intended.
"""

from __future__ import annotations

import getpass
import os
import socket
from collections.abc import Collection, Iterable, Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final, Literal, NamedTuple

from pydantic import ConfigDict, Field

from honeydue.config import release_settings
from honeydue.config.changes import DIRECT_HOST, Change, value
from honeydue.config.commits import is_among, without
from honeydue.config.models.images import Digests
from honeydue.config.models.settings import Settings
from honeydue.errors import Cause
from honeydue.health.requests import Counts
from honeydue.health.urls import LOGIN_HEADER
from honeydue.local import git
from honeydue.local.local_files import clone_id
from honeydue.release.history.release import Release, Stored
from honeydue.release.history.switch import Progress, Switch

KEPT: Final = 30
"""The number of distinct successful releases whose settings and images are kept."""

CI: Final = "CI"
"""The `directory` of every run by a CI runner."""

Action = Literal[
    "deploy",
    "rollback",
    "auto-rollback",
    "rebuild",
    "repair",
    "switch",
    "infrastructure",
    "targeted",
]
Status = Literal["pending", "deployed", "superseded", "failed", "rolled-back"]
Phase = Literal["infrastructure", "backup", "migration", "rollout", "verification"]


class Revision(Stored):
    """The history entry for one Pulumi run that changed production, such as a deploy.

    It contains no secrets. docs/reference/deploys.md describes each field.
    """

    model_config = ConfigDict(extra="allow")  # The audit keeps fields that older versions wrote.

    number: int
    time: str
    user: str
    clone: str = ""
    repository: str = ""
    uncommitted: bool | None = None
    """`Origin` describes these three. Versions before 3.4 did not store them."""
    directory: str = ""
    """The clone whose stack file was deployed. Empty if the run did not deploy the whole file."""
    action: Action
    status: Status
    changed: tuple[str, ...] = ()
    release: int | None = None
    """The key in `History.releases` of the release (settings and images) that was deployed.

    Revisions that deploy equal releases share a key. None if the revision deployed no release.
    """
    commit: str = ""
    commits: dict[str, str] = Field(default_factory=dict)
    images: dict[str, str] = Field(default_factory=dict)
    database: str = ""
    templates: dict[str, str] = Field(default_factory=dict)
    """A hash of each Deployment's pod template, as the program rendered it in this run."""
    rerendered: tuple[str, ...] = ()
    """The Deployments whose pods changed for a reason outside the release: `Plan.rerendered`."""
    rollback_to: int | None = None
    """The revision whose release a rollback, repair or rebuild restores."""
    code_only: bool = False
    code_of: int | None = None
    """The revision whose code a database switch runs. None if the history did not have it."""
    reverted: tuple[str, ...] = ()
    failures_before: dict[str, Counts] = Field(default_factory=dict)
    """Each URL's failures that are not this run's fault."""
    failing_before: tuple[str, ...] = ()
    """Versions before 3.5 stored only the URLs that failed, without their counts."""
    required_logins: tuple[str, ...] = ()
    """The URLs at which a rejected login fails this run."""
    on_stale_state: bool = False
    # The results, which are added during the Pulumi run.
    ended: str = ""
    """When the run recorded its result. Versions before 3.4 did not store this."""
    backup: str = ""
    migrations: tuple[str, ...] = ()
    baseline: dict[str, Counts] = Field(default_factory=dict)
    verification: str = ""
    went_live: bool = False
    """True if this deploy did not succeed, but at least one service finished its rollout."""
    rolled_out: tuple[str, ...] = ()
    """For the audit: the services that this deploy has rolled out, although it did not succeed."""
    rolling_out: tuple[str, ...] = ()
    """The services whose rollout was under way when it failed. Kubernetes continues those."""
    phase: Phase | None = None
    """Where the run failed. If it was interrupted: the last phase that it recorded."""
    cause: Cause | None = None
    failed_service: str = ""
    failed_login: bool = False
    failing_urls: tuple[str, ...] = ()
    failing_services: tuple[str, ...] = ()
    """The services that fail a required request or most others, although not by its fault."""
    notes: tuple[str, ...] = ()

    @property
    def has_succeeded(self) -> bool:
        return self.status not in ("pending", "failed")

    @property
    def has_failed(self) -> bool:
        """True if this run has recorded its own failure, and was not merely interrupted."""
        return self.status == "failed" and self.cause != "interruption"

    @property
    def has_started(self) -> bool:
        """True if this run got far enough to migrate the database or to change a service."""
        return self.phase not in ("infrastructure", "backup")

    @property
    def measurement(self) -> dict[str, Counts]:
        """Each URL's failures before this run, whichever version has stored them."""
        return dict.fromkeys(self.failing_before, Counts(1, 1)) | self.failures_before

    @property
    def code(self) -> set[str]:
        """The commits and the third-party images."""
        return {*self.commits.values(), *(image for image in self.images.values() if "@" in image)}

    def __str__(self) -> str:
        if self.commit:
            return f"revision {self.number} ({self.commit})"
        return f"revision {self.number}"


class Origin(NamedTuple):
    """The clone of this repository that a command runs in."""

    user: str = ""
    directory: str = ""
    clone: str = ""
    """Identifies the clone. The hostname cannot, because a Mac's depends on its network."""
    repository: str = ""
    """This repository's commit. Empty if git cannot tell."""
    uncommitted: bool | None = None
    """Whether anything but a stack file has uncommitted changes. None if git cannot tell."""

    @staticmethod
    def of(project: Path) -> Origin:
        code = git.describe(project)
        if os.environ.get("GITHUB_ACTIONS"):  # Each job has a new clone of the current main.
            actor = os.environ.get("GITHUB_TRIGGERING_ACTOR") or os.environ.get("GITHUB_ACTOR")
            return Origin(f"{actor or getpass.getuser()}@{CI}", CI, CI, *code)
        user = f"{getpass.getuser()}@{socket.gethostname()}"
        return Origin(user, str(project), clone_id(project), *code)

    def revision(self, **fields: Any) -> Revision:
        """Return a new `pending` revision that was made in this clone."""
        return Revision(
            status="pending",
            user=self.user,
            clone=self.clone,
            repository=self.repository,
            uncommitted=self.uncommitted,
            **fields,
        )

    def has_made(self, revision: Revision) -> bool:
        if self.clone and revision.clone:
            return self.clone == revision.clone
        if self.directory == CI:
            return revision.directory == CI
        return revision.user == self.user and revision.directory in ("", self.directory)


def timestamp() -> str:
    """Return the current time, as a revision stores it (ISO 8601, UTC)."""
    return datetime.now(UTC).isoformat(timespec="seconds")


class History(Stored):
    """The record of every deploy and other change, with the settings needed to roll back.

    Lists are ordered oldest first.
    """

    revisions: list[Revision] = Field(default_factory=list)
    releases: dict[int, Release] = Field(default={}, repr=False)
    rollouts: dict[str, list[str]] = Field(default_factory=dict)
    """Each Deployment's last verified rollout, as returned by `rollout.identity`."""
    infrastructure: dict[str, Any] = Field(default={}, repr=False)
    """The last applied infrastructure settings, with their secrets."""
    replaced: dict[int, dict[str, Any]] = Field(default={}, repr=False)
    """The old value of each setting that a recent revision changed, by revision number and path.

    It contains secrets, and is used to recognize a stale stack file.
    """
    newest_in_cluster: int = 0
    """The highest revision number on a Deployment. It is not stored, and 0 until it was read."""
    switch_record: Progress | None = None
    """The cluster's record of an `ops database switch`. It is not stored here either."""

    def revision(self, number: int) -> Revision:
        return next(revision for revision in reversed(self.revisions) if revision.number == number)

    def source_of(self, revision: Revision) -> Revision:
        """Return the deploy whose code this revision runs: itself, unless it is a restore."""
        while revision.rollback_to:
            revision = self.revision(revision.rollback_to)
        return revision

    @property
    def next_number(self) -> int:
        last = self.revisions[-1].number if self.revisions else 0
        return max(last, self.newest_in_cluster) + 1

    @property
    def is_stale(self) -> bool:
        """True if Pulumi's state is missing a deploy, as after the import of an older export.

        That lasts until a release succeeds, even if a failed one has overwritten the evidence.
        """
        if not self.deployed:
            return False
        if any(run.on_stale_state for run in self.unfinished_deploys):
            return True
        started = (run.number for run in self.unfinished_deploys if run.has_started)
        is_known = self.newest_in_cluster in started
        return self.newest_in_cluster > self.deployed.number and not is_known

    @property
    def restorable(self) -> list[Revision]:
        """The possible rollback targets: successful revisions whose settings are still stored."""
        return [
            revision
            for revision in self.revisions
            if revision.release in self.releases and revision.has_succeeded
        ]

    @property
    def is_full(self) -> bool:
        """True if the retention limit is reached, so that each new release evicts the oldest."""
        return len({revision.release for revision in self.restorable}) >= KEPT

    @property
    def deployed(self) -> Revision | None:
        """The last revision that deployed a release successfully."""
        newest_first = reversed(self.revisions)
        return next(
            (revision for revision in newest_first if revision.release and revision.has_succeeded),
            None,
        )

    @property
    def unfinished_deploys(self) -> list[Revision]:
        """The deploys and rollbacks since the last successful one: failed, killed or running."""
        since = self.deployed.number if self.deployed else 0
        return [
            revision for revision in self.revisions if revision.number > since and revision.release
        ]

    @property
    def unfinished_runs(self) -> list[Revision]:
        """The runs of any kind since the last complete one. They include `unfinished_deploys`."""
        complete = (run for run in reversed(self.revisions) if run.has_succeeded)
        since = next((run.number for run in complete if run.action != "targeted"), 0)
        later = [run for run in self.revisions if run.number > since and not run.has_succeeded]
        return [*(run for run in self.unfinished_deploys if run.number < since), *later]

    @property
    def unfinished_switch(self) -> Progress | None:
        """The cluster's record of a switch. Without one, the last switch among unfinished runs."""
        runs = [run for run in self.unfinished_deploys if run.action == "switch"]
        if self.switch_record or not runs:
            return self.switch_record
        run = runs[-1]
        wanted = self.switch_to(self.release_of(run), str(run.code_of or run.commit))
        return Progress(switch=wanted, database=run.database, revision=run.number)

    def switch_to(self, release: Release, code: str) -> Switch:
        """Return the arguments of a switch to this release's database.

        They name its server once there has been another, because a stack file may have either.
        """
        host, _, name = release.database.partition("/")
        used = [run.database for run in (self.switch_record, *self.revisions) if run]
        if all(database.startswith(f"{host}/") for database in used if database):
            return Switch(name=name, code=code)
        direct_host = value(release.settings, DIRECT_HOST) or ""
        return Switch(name=name, code=code, host=host, direct_host=direct_host)

    def switch_away_from(self, database: str) -> Revision | None:
        """Return the last switch that took effect, if it left a database that is no longer live."""
        switches = [run for run in self.revisions if run.action == "switch"]
        last = next(filter(self._has_taken_effect, reversed(switches)), None)
        if not last or database in ("", last.database, *(run.database for run in self.live)):
            return None
        earlier = {run.database for run in self.revisions if run.number < last.number}
        return last if database in earlier else None

    @property
    def interrupted_rebuild(self) -> Revision | None:
        """The last run, if it is a rebuild that has stopped through no fault of its release."""
        last = self.unfinished_runs[-1] if self.unfinished_runs else None
        return last if last and last.action == "rebuild" and last.cause != "release" else None

    @property
    def unfinished_besides_rebuild(self) -> list[Revision]:
        """`unfinished_runs`, without the rebuilds that `ops rebuild` will resume."""
        if not self.interrupted_rebuild:
            return self.unfinished_runs
        return [
            run for run in self.unfinished_runs if run.action != "rebuild" or run.cause == "release"
        ]

    @property
    def failures(self) -> dict[int | None, Revision]:
        """The releases that unfinished runs proved unable to run: the last such run, by key."""
        deployed = self.deployed.release if self.deployed else None
        return {
            run.release or deployed: run for run in self.unfinished_runs if run.cause == "release"
        }

    @property
    def intended(self) -> Revision | None:
        """The revision whose release should be running. None before the first successful deploy.

        For an unfinished rollback, this is the rollback's own revision, and not its target.
        """
        # Version 3.4 could start a rollback across a switch, which can no longer be resumed.
        rollbacks = (
            run
            for run in reversed(self.unfinished_deploys)
            if run.action == "rollback" and not self.switch_away_from(run.database)
        )
        # A rejected login may be the token's fault, so it does not cancel the operator's choice.
        unable = {key for key, run in self.failures.items() if not run.failed_login}
        return next((run for run in rollbacks if run.release not in unable), self.deployed)

    @property
    def intended_release(self) -> Release | None:
        return self.release_of(self.intended) if self.intended else None

    @property
    def live(self) -> list[Revision]:
        """The revisions whose settings production may be using."""
        return [
            *self.restorable[-1:],
            *(revision for revision in self.unfinished_deploys if revision.went_live),
        ]

    @property
    def deployed_release(self) -> Release | None:
        return self.release_of(self.deployed) if self.deployed else None

    @property
    def config(self) -> dict[str, Any]:
        """The stack config in effect: the deployed release's settings plus the infrastructure's.

        Empty before the first successful deploy.
        """
        return self.config_of(self.deployed_release) if self.deployed_release else {}

    @property
    def login_header(self) -> str:
        """The last applied `honeydue:smokeTestHeader`, which the heartbeat also sends."""
        return str(self.infrastructure.get(LOGIN_HEADER) or "")

    @property
    def required_logins(self) -> set[str]:
        """The URLs that accepted the login before an unfinished deploy that may have broken it."""
        started = [run for run in self.unfinished_deploys if run.has_started]
        return {url for run in started for url in run.required_logins}

    @property
    def abandoned(self) -> dict[str, Revision]:
        """The code that the operator has left and not redeployed, with the run that left it.

        That run is a switch that has taken effect, or a rollback, even if that did not finish.
        """
        abandoned: dict[str, Revision] = {}
        recent: set[str] = set()
        for revision in self.revisions:
            if revision.release and revision.action == "rollback":
                abandoned |= dict.fromkeys(without(recent, revision.code), revision)
            if revision.action == "switch" and self._has_taken_effect(revision):
                abandoned |= dict.fromkeys(
                    self._newer_code(revision.code_of, revision.number), revision
                )
            if revision.release and revision.has_succeeded:
                abandoned = {
                    code: by for code, by in abandoned.items() if not is_among(code, revision.code)
                }
                recent.clear()
            if revision.cause != "platform":  # Otherwise nothing speaks against its commits.
                recent.update(revision.commits.values())
        return abandoned

    def _has_taken_effect(self, switch: Revision) -> bool:
        """A rebuild onto the new database completes an unfinished switch too."""
        for run in self.revisions:
            if run.number >= switch.number and run.release and run.has_succeeded:
                is_rebuilt = (run.action, run.database) == ("rebuild", switch.database)
                return run is switch or is_rebuilt
        return False

    def has_rejected(self, commit: str) -> bool:
        """Return True if the last run with this commit failed through its release's fault."""
        runs = [run for run in self.revisions if is_among(commit, run.commits.values())]
        return bool(runs) and runs[-1].cause == "release"

    def has_abandoned(self, code: Iterable[str]) -> bool:
        return bool(self.abandoned_by(code))

    def abandoned_by(self, code: Iterable[str]) -> Revision | None:
        """Return the run that has abandoned any of this code."""
        wanted = list(code)
        return next((run for left, run in self.abandoned.items() if is_among(left, wanted)), None)

    def _newer_code(self, code_of: int | None, until: int) -> set[str]:
        """Return the code that was first deployed after a revision's, and before revision `until`.

        If the history did not have the chosen commit, any of its code may be newer.
        """
        first: dict[str, int] = {}
        for revision in self.revisions:
            if revision.number < until:
                first |= dict.fromkeys(without(revision.code, first), revision.number)
        chosen = self.revision(code_of).code if code_of else ()
        since = max((first[code] for code in first if is_among(code, chosen)), default=0)
        return {code for code in first if first[code] > since}

    def release_of(self, revision: Revision) -> Release:
        """Return the settings and images that a revision deployed. They must still be stored."""
        assert revision.release
        return self.releases[revision.release]

    def releases_of(self, revisions: Iterable[Revision]) -> list[Release]:
        """Return the releases of these revisions, skipping any that have been pruned."""
        return [
            self.release_of(revision) for revision in revisions if revision.release in self.releases
        ]

    def config_of(self, release: Release) -> dict[str, Any]:
        """Return a full stack config: this release's settings plus the current infrastructure's."""
        return release_settings.with_release(self.infrastructure, release.settings)

    def known_digests(self, settings: Settings) -> Digests:
        """Return the digests of images that are already built, from the config and past releases.

        If an image was built more than once, the digest from the newest revision is used.
        """
        known = dict(settings.images)
        for release in self.releases_of(self.restorable):
            known |= release.digests
        return known

    # Each of the following returns a changed copy.

    def appended(self, revision: Revision, replaced: Change | None = None) -> History:
        """Return a copy of the history with this revision, and the old values of what it changes.

        If the previous revision is still `pending`, it was interrupted, and is marked `failed`.
        """
        earlier = self
        if self.revisions and self.revisions[-1].status == "pending":
            reason = "the Pulumi update ended before it could record a result"
            earlier = self.failed(reason, "interruption")
        old_values = dict(self.replaced)
        if replaced:
            old_values[revision.number] = dict(replaced)
        return self.model_copy(
            update={
                "revisions": [*earlier.revisions, revision],
                "replaced": dict(sorted(old_values.items())[-KEPT:]),
            }
        )

    def with_results(self, **results: Any) -> History:
        """Return a copy of the history with these fields set on the newest revision."""
        return self._updated([self.revisions[-1].number], **results)

    def with_release(self, release: Release) -> History:
        """Return a copy of the history that records `release` as what the newest revision deploys.

        Call this again after the images are built, to record their digests.
        """
        equal = (key for key, kept in self.releases.items() if kept.is_like(release))
        key = next(equal, self.revisions[-1].number)
        return self.model_copy(update={"releases": {**self.releases, key: release}}).with_results(
            release=key,
            commit=release.commit,
            commits=release.commits,
            images=release.images,
            database=release.database,
        )

    def with_newest_in_cluster(self, number: int) -> History:
        return self.model_copy(update={"newest_in_cluster": number})

    def with_switch(self, progress: Progress | None) -> History:
        return self.model_copy(update={"switch_record": progress})

    def with_live(self, numbers: Collection[int]) -> History:
        """Return a copy of the history with `went_live` set on these unfinished deploys.

        The flag means that at least one service was rolled out, although the deploy did not
        complete. `numbers` are revision numbers.
        """
        unfinished = {revision.number for revision in self.unfinished_deploys}
        return self._updated(unfinished.intersection(numbers), went_live=True)

    def with_rolled_out(self, revisions: Mapping[str, int]) -> History:
        """Return a copy in which unfinished deploys list the services that are at their number."""
        history = self
        for run in self.unfinished_deploys:
            names = {
                *run.rolled_out,
                *(name for name in revisions if revisions[name] == run.number),
            }
            history = history._updated([run.number], rolled_out=tuple(sorted(names)))
        return history

    def failed(self, reason: str, cause: Cause, **details: Any) -> History:
        return self.with_results(status="failed", notes=(reason,), cause=cause, **details)

    def succeeded(self) -> History:
        """Return a copy of the history with the newest revision marked `deployed`.

        The revisions that it replaces become `superseded` or `rolled-back`.
        """
        new = self.revisions[-1]
        history = self.with_results(status="deployed", went_live=False, phase=None)
        for old in self.revisions:
            if old.status == "deployed" and (new.release or not old.release):
                is_other = old.release not in (None, new.release)
                is_left = is_other and new.rollback_to not in (None, old.number)
                is_abandoned = new.action == "switch" and history.has_abandoned(old.code)
                status = "rolled-back" if is_left or is_abandoned else "superseded"
                history = history._updated([old.number], status=status)
        return history._without_old_releases()

    def _updated(self, numbers: Collection[int], **fields: Any) -> History:
        revisions = [
            revision.model_copy(update=fields) if revision.number in numbers else revision
            for revision in self.revisions
        ]
        return self.model_copy(update={"revisions": revisions})

    def _without_old_releases(self) -> History:
        """Return a copy of the history without the stored settings of old releases.

        It keeps the last KEPT successful releases, and failed releases from the same period that
        may have run in production.
        """
        successful = set()
        failed = {revision.release for revision in self.unfinished_deploys}
        for revision in reversed(self.revisions):
            if revision.went_live:
                failed.add(revision.release)
            elif revision.release and revision.has_succeeded:
                successful.add(revision.release)
            if len(successful) == KEPT:
                break
        kept = {
            key: release for key, release in self.releases.items() if key in successful | failed
        }
        return self.model_copy(update={"releases": kept})
