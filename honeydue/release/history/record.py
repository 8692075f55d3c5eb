"""What Pulumi's state stores of the release history. store.py reads and writes it."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from pydantic import Field

from honeydue.config import release_settings
from honeydue.release.history.release import Release, Stored
from honeydue.release.history.revision import Revision

KEPT: Final = 30
"""The number of distinct successful releases whose settings and images are kept."""


class Record(Stored):
    """Every deploy and other change, with the settings needed to roll back.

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

    def revision(self, number: int) -> Revision:
        return next(revision for revision in reversed(self.revisions) if revision.number == number)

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
