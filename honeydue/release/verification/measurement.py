"""Measures the public URLs in the background, so that `ops` can begin before Pulumi has started."""

import threading
from concurrent import futures
from typing import Final, Self

from honeydue.local import threads
from honeydue.local.waiting import Report
from honeydue.release.planning.plan import Plan
from honeydue.release.verification import expectations

REPORT_SECONDS: Final = 1


class Measurement:
    """Runs `expectations.measure` during its block. Leaving the block ends the requests.

    They take seconds because of their rate limit, and nothing may change until they are done.
    """

    def __init__(self, plan: Plan, new_hosts: set[str], *, has_dead_nodes: bool) -> None:
        self._plan = plan
        self._new_hosts = new_hosts
        self._has_dead_nodes = has_dead_nodes
        self._is_abandoned = threading.Event()
        self._line = ""

    def __enter__(self) -> Self:
        self._measuring = threads.start(self._measure)
        return self

    def __exit__(self, *_: object) -> None:
        self._is_abandoned.set()

    def result(self, report: Report) -> expectations.Expectations:
        """Wait for the measurement, and show its progress meanwhile."""
        while not futures.wait([self._measuring], REPORT_SECONDS).done:
            if self._line:
                report(self._line)
        return self._measuring.result()

    def _measure(self) -> expectations.Expectations:
        return expectations.measure(
            self._plan, self._new_hosts, self._note, has_dead_nodes=self._has_dead_nodes
        )

    def _note(self, line: str) -> None:
        """Keep a line of progress for `result`. Raises CancelledError once the block was left."""
        if self._is_abandoned.is_set():
            raise futures.CancelledError
        self._line = line
