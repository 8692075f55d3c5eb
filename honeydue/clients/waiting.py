"""Waits for an answer or for a condition, and tells the operator what it waits for."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import ContextVar
from time import monotonic, sleep
from typing import Final

POLL_SECONDS: Final = 3.0
REPORT_SECONDS: Final = 10.0  # between two lines when nothing changes

Report = Callable[[str], None]
"""Shows one line of progress to the operator."""
Display = Callable[[str], AbstractContextManager[object]]
"""Shows one line while its block runs."""
_display: Final[ContextVar[Display]] = ContextVar("display", default=nullcontext)


@contextmanager
def showing_waits(display: Display) -> Iterator[None]:
    """Show each `waiting_for` of this thread on that display. By default nothing is shown."""
    token = _display.set(display)
    try:
        yield
    finally:
        _display.reset(token)


@contextmanager
def hiding_waits() -> Iterator[None]:
    """Show no `waiting_for` in a block that reports its own progress, or must print nothing."""
    with showing_waits(nullcontext):
        yield


@contextmanager
def waiting_for(subject: str) -> Iterator[None]:
    """Name what a block or a function waits for. Only the outermost wait is shown."""
    display = _display.get()
    with display(f"Waiting for {subject}"), hiding_waits():
        yield


def no_report(_line: str) -> None:
    """For a caller that shows its own progress."""


def wait_until(
    check: Callable[[], Sequence[str]], timeout: float, report: Report = no_report
) -> Sequence[str]:
    """Calls `check` until it returns no problem, for at most `timeout` seconds.

    Returns the problems that are left at the timeout. So an empty result means success.
    """
    started = monotonic()
    reported_at = float("-inf")
    reported = None
    while True:
        problems = check()
        waited = monotonic() - started
        if not problems or waited >= timeout:
            return problems
        if problems != reported or monotonic() - reported_at >= REPORT_SECONDS:
            report(f"{waited:.0f} s, waiting: {'; '.join(problems)}")
            reported_at = monotonic()
            reported = problems
        sleep(min(POLL_SECONDS, max(timeout - waited, 0.0)))
