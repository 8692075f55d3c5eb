"""What the stack remembers of its releases. Plain data; store.py keeps it in Pulumi's state."""

from __future__ import annotations

from typing import Any, Final

from pydantic import Field

from honeydue.config import changes, sides
from honeydue.config.images import Digests
from honeydue.config.settings import Settings
from honeydue.release.release import Release, Stored

KEPT: Final = 30
"""So many records are kept, and their images."""


class Record(Stored):
    """One release that has run."""

    number: int
    time: str  # ISO 8601, in UTC
    who: str
    changed: list[str]
    """The names of the settings that differ from the record before it."""
    rollback_to: int | None = None
    code_only: bool = False
    """The rollback has taken only the images of its target."""
    release: Release

    def __str__(self) -> str:
        commit = self.release.commit
        return f"release {self.number} ({commit})" if commit else f"release {self.number}"


class Attempt(Stored):
    """The last run that began to change the release. It is noted before its first change."""

    number: int = 0
    commit: str = ""
    images: list[str] = []
    changed: list[str] = []
    """The paths of the settings that it changes."""
    rollback_to: int | None = None
    code_only: bool = False
    returned_images: list[str] = []
    """Images that have come back after newer ones. They do not know the database's schema."""
    failing_before: list[str] = []
    """The URLs that failed before it."""


class History(Stored):
    """All facts about releases."""

    records: list[Record] = []
    """The releases that passed every check, newest first."""
    unverified: Record | None = None
    """A newer release that runs, although some of its URLs fail. No rollback goes to it."""
    failing_urls: list[str] = []
    """Of the last smoke test."""
    attempt: Attempt = Attempt()
    completed_attempt: int = 0
    rollouts: dict[str, list[str]] = {}
    """Deployment → the UID, the hash of the spec, and the revision of its last good rollout."""
    infrastructure: dict[str, Any] = Field(default={}, repr=False)
    """The last applied settings that belong to no release. They hold secrets."""

    @property
    def is_unfinished(self) -> bool:
        """True after a failed or killed release, and while one runs."""
        return self.attempt.number != self.completed_attempt

    @property
    def has_left_a_record(self) -> bool:
        """True when an unfinished release has a record to go back to."""
        return self.is_unfinished and bool(self.records)

    @property
    def past(self) -> list[Record]:
        """Every release that was rolled out completely, newest first."""
        return [self.unverified, *self.records] if self.unverified else self.records

    @property
    def current(self) -> Release | None:
        return self.past[0].release if self.past else None

    @property
    def config(self) -> dict[str, Any]:
        """The settings of `current`, with the infrastructure. Empty before the first release."""
        if not self.current:
            return {}
        return sides.with_release(self.infrastructure, self.current.settings)

    @property
    def images(self) -> set[str]:
        return {image for record in self.past for image in record.release.images.values()}

    def known_digests(self, settings: Settings) -> Digests:
        """Return the images that need no build. The newest record's digest wins."""
        known = dict(settings.images)
        for record in reversed(self.past):
            known |= record.release.digests
        return known

    def completed(
        self, release: Release, *, failing_urls: list[str], who: str, time: str
    ) -> History:
        """Return the history after `attempt` has rolled this release out."""
        done = {
            "completed_attempt": self.attempt.number,
            "failing_urls": failing_urls,
            "unverified": None,
        }
        newest = self.records[0] if self.records else None
        if newest and release.is_like(newest.release):
            return self.model_copy(update=done)
        changed = changes.difference(newest.release.settings, release.settings) if newest else {}
        record = Record(
            number=newest.number + 1 if newest else 1,
            time=time,
            who=who,
            changed=[path.removeprefix("honeydue:") for path in changed],
            rollback_to=self.attempt.rollback_to,
            code_only=self.attempt.code_only,
            release=release,
        )
        if failing_urls:
            return self.model_copy(update={**done, "unverified": record})
        return self.model_copy(update={**done, "records": [record, *self.records][:KEPT]})
