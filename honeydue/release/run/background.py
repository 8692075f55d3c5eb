"""Runs release steps alongside Pulumi's resource operations, and stops all steps if one fails."""

from __future__ import annotations

import asyncio
import contextvars
from collections.abc import Awaitable, Callable, Coroutine
from concurrent.futures import Future
from contextlib import closing
from threading import Thread
from typing import Any, TypeVar

import pulumi

from honeydue.application.rollout import After, Done
from honeydue.clients.pulumi.internals import value_of
from honeydue.errors import OpsError
from honeydue.local.waiting import Report
from honeydue.release.history.history import Phase

Result = TypeVar("Result")


class Background:
    """Runs release steps concurrently with Pulumi's resource operations.

    `on_failure` is called once, with the first error and its phase. It returns what to report.
    Every step waits for `is_targeted`, and is skipped if that is True.
    """

    def __init__(
        self,
        is_targeted: asyncio.Future[bool],
        on_failure: Callable[[OpsError, Phase], Awaitable[OpsError]],
    ) -> None:
        self._is_targeted = is_targeted
        self._on_failure = on_failure
        self._failure: asyncio.Future[OpsError] | None = None
        self._steps: list[asyncio.Future[None]] = []

    def add(
        self,
        phase: Phase,
        step: Coroutine[Any, Any, None],
        result: pulumi.Input[Result],
        *,
        if_targeted: Callable[[], Awaitable[None]] | None = None,
    ) -> pulumi.Input[Result]:
        """Start a deploy step, such as a database backup, in the background.

        Return a Pulumi input that resolves to `result` once the step has finished. A preview skips
        the step. The step may wait for resources, but Pulumi does not see those as dependencies,
        so `pulumi up --target` does not have to include them. It runs `if_targeted` instead.
        """
        if pulumi.runtime.is_dry_run():
            step.close()
            return result

        async def run() -> None:
            with closing(step):
                if not await self._is_targeted:
                    await step
                elif if_targeted:
                    await if_targeted()

        self._steps.append(asyncio.ensure_future(self._guarded(phase, run())))
        finished: pulumi.Output[None] = pulumi.Output.from_input(self._steps[-1])
        return finished.apply(lambda _: result)

    def add_blocking(self, phase: Phase, work: Callable[[Report], None], after: After) -> Done:
        """Run `work` in a thread, as a release step, once the `after` resources are ready."""

        async def step() -> None:
            await value_of(list(after))
            await self.run(work)

        return self.add(phase, step(), after[-1])

    def scheduled(self) -> list[asyncio.Future[None]]:
        return list(self._steps)

    async def _guarded(self, phase: Phase, step: Awaitable[None]) -> None:
        try:
            await step
        except OpsError as error:
            if not self._failure:
                self._failure = asyncio.ensure_future(self._on_failure(error, phase))
        if self._failure:
            raise await self._failure

    async def run(self, work: Callable[[Report], Result]) -> Result:
        """Run the blocking function `work` in a thread, and return its result.

        `work` receives a function for reporting progress, and must call it often. That function
        cancels the work by raising an exception if another step has failed or Pulumi has exited.
        """
        result: Future[Result] = Future()
        result.set_running_or_notify_cancel()

        def attempt() -> None:
            try:
                result.set_result(work(self._reporter()))
            except Exception as error:
                result.set_exception(error)

        # After Ctrl-C, Python would wait for a thread of `asyncio.to_thread`.
        Thread(target=contextvars.copy_context().run, args=(attempt,), daemon=True).start()
        return await asyncio.wrap_future(result)

    def _reporter(self) -> Report:
        shown = ""

        def report(line: str) -> None:
            nonlocal shown
            if self._failure:
                raise OpsError("another step has failed")
            # Both log functions raise if Pulumi has exited. That stops this program after `pulumi`
            # is killed.
            log = pulumi.log.debug if line == shown else pulumi.log.info
            log(line, ephemeral=True)
            shown = line

        return report
