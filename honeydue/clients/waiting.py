"""Waiting, with a line for the operator whenever something changes."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

POLL: Final = 3.0  # seconds between two looks
PROGRESS: Final = 10.0  # seconds between two lines when nothing changes


@dataclass
class Patience:
    seconds: float
    say: Callable[[str], None] = lambda _: None
    sleep: Callable[[float], None] = time.sleep
    now: Callable[[], float] = time.monotonic

    def until(self, problems: Callable[[], Sequence[str]]) -> Sequence[str]:
        """Asks again until there is no problem; returns those that are left when time is over."""
        started, spoken, last = self.now(), float("-inf"), None
        while True:
            found = problems()
            waited = self.now() - started
            if not found or waited >= self.seconds:
                return found
            if found != last or self.now() - spoken >= PROGRESS:
                self.say(f"{waited:.0f} s, waiting: {'; '.join(found)}")
                spoken, last = self.now(), found
            self.sleep(min(POLL, max(self.seconds - waited, 0.0)))
