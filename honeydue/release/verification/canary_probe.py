"""Requests a service's `smokeTest` paths until its canary has served each of them.

The requests take the public route, so any pod may get them. The access log shows which one did.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import count
from threading import Thread
from typing import Final

from honeydue.diagnostics import urls
from honeydue.diagnostics.urls import UrlCheck
from honeydue.health.comparison import Trial
from honeydue.health.requests import Request

REQUESTS_PER_STEP: Final = 4
"""With one step a second, this stays far below the rate limit at Cloudflare."""


class CanaryProbe:
    """Requests the URLs in turn, with one deadline for all. Call `step` about once a second."""

    def __init__(self, checks: Sequence[UrlCheck]) -> None:
        self.pending = {urls.logged_path(check.url): check for check in checks}
        self.served: list[str] = []
        self.unchecked: list[str] = []
        """The paths whose requests reached no pod, as behind a password or a cache."""
        self._stopped: set[str] = set()
        self._steps = count()

    def step(self, trial: Trial) -> str:
        """Send more requests. Return a path that the canary has failed to serve in time, or ""."""
        for path, check in list(self.pending.items()):
            if any(_serves(request, path) for request in trial.new):
                self.served.append(path)
            elif check.url in self._stopped:
                self.unchecked.append(path)
            elif trial.seconds < urls.TIMEOUT_SECONDS:
                continue
            elif _has_had_its_turn(trial, path):
                return path
            else:
                self.unchecked.append(path)
            del self.pending[path]
        if checks := list(self.pending.values()):
            check = checks[next(self._steps) % len(checks)]
            Thread(target=self._send, args=(check,), daemon=True).start()  # They may hang.
        return ""

    def _send(self, check: UrlCheck) -> None:
        results = urls.check([check] * REQUESTS_PER_STEP)
        if all(
            result.by_middleware or result.blocked or not result.connected for result in results
        ):
            self._stopped.add(check.url)


def _serves(request: Request, path: str) -> bool:
    is_2xx = request.has_succeeded and 200 <= request.status < 300
    return is_2xx and request.endpoint == f"GET {path}"


def _has_had_its_turn(trial: Trial, path: str) -> bool:
    """Return True if so many requests for the path reached the pods that some were the canary's."""
    return sum(request.path == path for request in (*trial.new, *trial.old)) * trial.share >= 3
