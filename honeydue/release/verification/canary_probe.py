"""Requests a service's `smokeTest` paths until its canary has served each of them.

The requests take the public route, so any pod may get them. The access log shows which one did.
"""

from __future__ import annotations

from collections.abc import Sequence
from threading import Thread
from typing import Final
from urllib.parse import urlsplit

import httpx

from honeydue.diagnostics import urls
from honeydue.diagnostics.urls import UrlCheck
from honeydue.health.comparison import Trial

REQUESTS_PER_STEP: Final = 4
"""With one step a second, this stays far below the rate limit at Cloudflare."""


class CanaryProbe:
    """Works through the URLs one at a time. Call `step` about once a second."""

    def __init__(self, checks: Sequence[UrlCheck]) -> None:
        self.pending = [*checks]
        self.served: list[str] = []
        self.unchecked: list[str] = []
        """The paths whose requests reached no pod, as behind a password or a cache."""
        self._stopped: set[str] = set()
        self._since = 0.0

    def step(self, trial: Trial) -> str:
        """Send more requests. Return a path that the canary has failed to serve in time, or ""."""
        while self.pending:
            check = self.pending[0]
            path = urlsplit(str(httpx.URL(check.url))).path  # percent-encoded, as in the log
            if any(one.has_succeeded for one in trial.new if one.endpoint == f"GET {path}"):
                self.served.append(path)
            elif check.url in self._stopped:
                self.unchecked.append(path)
            elif trial.seconds - self._since < urls.TIMEOUT_SECONDS:
                Thread(target=self._send, args=(check,), daemon=True).start()  # They may hang.
                break
            elif _has_had_its_turn(trial, path):
                return path
            else:
                self.unchecked.append(path)
            self.pending.pop(0)
            self._since = trial.seconds
        return ""

    def _send(self, check: UrlCheck) -> None:
        results = urls.check([check] * REQUESTS_PER_STEP)
        if all(one.by_middleware or one.blocked or not one.connected for one in results):
            self._stopped.add(check.url)


def _has_had_its_turn(trial: Trial, path: str) -> bool:
    """Return True if so many requests for the path reached the pods that some were the canary's."""
    return sum(one.path == path for one in (*trial.new, *trial.old)) * trial.share >= 3
