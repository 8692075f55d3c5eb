"""Records the progress and outcome of a `pulumi up` in the release history."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from typing import Any, Final

import pulumi

from honeydue.clients import state
from honeydue.release.history import signature
from honeydue.release.planning.plan import Plan
from honeydue.release.release import Release
from honeydue.release.store import Store

_PRODUCTION: Final = ("hcloud:", "cloudflare:", "kubernetes:")


class Recorder:
    """Saves the history entry (revision) of one `pulumi up` to Pulumi's state.

    The entry is saved at the start, before the migrations, and at the end. A run that changes
    nothing adds no entry.
    """

    def __init__(self, plan: Plan, failing_urls: list[str]) -> None:
        self.history = plan.history
        self.is_targeted = False
        """True once the run is known to skip resources, because of `--target` or `--exclude`."""
        self._plan = plan
        self._store = Store(state.resources())
        self._signature = signature()
        self._is_saved = False
        self._has_ended = False
        self._has_revision = plan.has_revision and not pulumi.runtime.is_dry_run()
        if self._has_revision:
            self.history = plan.started(failing_urls, **self._signature)
        else:
            self._store.keep_checkpoints()

    async def start(self) -> None:
        if self._has_revision:
            self._is_saved = await self._store.save("revision-started", self.history)
            self.is_targeted = not self._is_saved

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
            started = self._plan.started([], **self._signature)
            self.history = started.with_results(action="deploy").with_release(built)
        if self.history.revisions[-1].status == "pending":
            self.history = self.history.with_results(**results).succeeded()
        self.history = self.history.model_copy(update={"rollouts": rollouts})
        await self._end()

    async def stop(self, reason: str) -> None:
        """Record that this `pulumi up` failed, or was not verified because it skipped resources."""
        if self._has_ended:
            return
        if self._has_revision:
            self.history = self.history.failed(reason)
        if self._has_revision and self.is_targeted:
            await self._note_targeted_resources()
        await self._end()

    async def _note_targeted_resources(self) -> None:
        resources = await asyncio.to_thread(_changed_resources)
        touched_the_cluster = any(name.startswith("kubernetes:") for name in resources)
        if self._plan.deploys and (self._is_saved or touched_the_cluster):
            self.history = self.history.with_results(resources=resources)
        else:
            self.history = self._plan.targeted(resources, **self._signature)

    async def _end(self) -> None:
        self._has_ended = True
        self._store.archive(self.history)
        if self._has_revision:
            await self._store.save("revision-finished", self.history)


def _changed_resources() -> tuple[str, ...]:
    """Return the resources that this `pulumi up` has created or updated.

    Each is given by its type and name, such as `hcloud:Firewall nodes`.
    """
    before = {entry["urn"]: entry["inputs"] for entry in state.resources()}
    names = []
    for entry in state.resources_now():
        if entry["type"].startswith(_PRODUCTION) and entry["inputs"] != before.get(entry["urn"]):
            package, _, kind = entry["type"].split(":")
            names.append(f"{package}:{kind} {entry['urn'].rpartition('::')[2]}")
    return tuple(names)
