"""Polls until a condition holds, and reports what it waits for."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from time import monotonic, sleep
from typing import Final

POLL_SECONDS: Final = 3.0
REPORT_SECONDS: Final = 10.0  # between two lines when nothing changes

Report = Callable[[str], None]
"""Shows one line of progress to the operator."""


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
