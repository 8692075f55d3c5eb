"""Runs the waits of a release beside Pulumi's event loop, and ends them with the run."""

from __future__ import annotations

import asyncio
import contextvars
from collections.abc import Callable
from concurrent.futures import Future
from threading import Thread
from typing import TypeVar

import pulumi

from honeydue.clients.waiting import Report
from honeydue.errors import OpsError

Result = TypeVar("Result")


class Background:
    """`fix`: the advice for an error that brings none of its own."""

    def __init__(self, fix: str) -> None:
        self._fix = fix
        self._error: OpsError | None = None

    async def run(self, work: Callable[[Report], Result]) -> Result:
        """Run blocking work, which must report often. A report raises when the run has ended."""
        result: Future[Result] = Future()
        result.set_running_or_notify_cancel()

        def attempt() -> None:
            try:
                result.set_result(work(self._reporter()))
            except OpsError as error:
                self._error = self._error or OpsError(error.what, error.fix or self._fix)
                result.set_exception(self._error)
            except Exception as error:
                result.set_exception(error)

        # After Ctrl-C, Python would wait for a thread of `asyncio.to_thread`.
        Thread(target=contextvars.copy_context().run, args=(attempt,), daemon=True).start()
        return await asyncio.wrap_future(result)

    def _reporter(self) -> Report:
        shown = ""

        def report(line: str) -> None:
            nonlocal shown
            if self._error:
                raise self._error
            # Both raise when Pulumi is gone. The program outlives a `pulumi` that was killed.
            log = pulumi.log.debug if line == shown else pulumi.log.info
            log(line, ephemeral=True)
            shown = line

        return report
