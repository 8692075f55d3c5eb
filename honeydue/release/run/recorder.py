"""Records the progress and outcome of a `pulumi up` in the release history."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

import pulumi

from honeydue.clients.pulumi import state
from honeydue.errors import Cause
from honeydue.release.history.history import timestamp
from honeydue.release.history.release import Release
from honeydue.release.history.store import Store
from honeydue.release.planning.plan import Plan


class Recorder:
    """Saves the history entry (revision) of one `pulumi up` to Pulumi's state.

    The entry is saved at the start, before the migrations, and at the end. A run that changes
    nothing adds no entry.
    """

    def __init__(self, plan: Plan, previous: state.State, failing_urls: list[str]) -> None:
        self.history = plan.history
        self._plan = plan
        self._store = Store(previous.resources)
        self._time = timestamp()
        self._has_ended = False
        self._has_revision = plan.has_revision and not pulumi.runtime.is_dry_run()
        if self._has_revision:
            self.history = plan.started(failing_urls, self._time)
        else:
            self._store.keep_checkpoints()

    async def start(self) -> bool:
        """Save the pending revision, and return whether this is a targeted run.

        Pulumi does not tell a program about `--target`, but then skips the revision's Stash. Such a
        run is recorded at once. One without a revision has no changed setting to skip.
        """
        if not self._has_revision or await self._store.save("revision-started", self.history):
            return False
        self.history = self._plan.targeted(self._time)
        await self._end()
        return True

    async def prepare(self, built: Release, **results: Any) -> None:
        """Record the image digests, the backup's ID and the upcoming migrations in the history."""
        if self._plan.deploys:
            self.history = self.history.with_release(built).with_results(**results)
        if self._has_revision:
            await self._store.save("revision-prepared", self.history)

    def note_live(self, numbers: Collection[int]) -> None:
        self.history = self.history.with_live(numbers)

    async def succeed(self, built: Release, rollouts: dict[str, list[str]], **results: Any) -> None:
        if not self._plan.deploys and not built.is_like(self._plan.release):
            # `--replace` has rebuilt a lost image, with a different digest.
            started = self._plan.started([], self._time)
            self.history = started.with_results(action="deploy").with_release(built)
        if self.history.revisions[-1].status == "pending":
            self.history = self.history.with_results(**results).succeeded()
        self.history = self.history.model_copy(update={"rollouts": rollouts})
        await self._end()

    async def stop(self, reason: str, cause: Cause, **details: Any) -> None:
        """Record that this `pulumi up` failed."""
        if self._has_ended:
            return
        if self._has_revision:
            self.history = self.history.failed(reason, cause, **details)
        await self._end()

    async def _end(self) -> None:
        self._has_ended = True
        self._store.archive(self.history)
        if self._has_revision:
            await self._store.save("revision-finished", self.history)
