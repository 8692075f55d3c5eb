"""The health rules, as pure functions. A deploy and `ops status` both use them.

This module imports only the standard library, so that it can also run in a plain Python image.
Kubernetes objects are therefore passed as their JSON. docs/decisions.md explains the thresholds.
"""

from __future__ import annotations

import json
import math
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Final, Literal, NamedTuple

SIGNIFICANCE: Final = 0.0005
"""A difference counts if chance would produce it less often than this.

A canary is tested every second, and 0.001 rejected about 1 % of good releases in the simulation.
"""
ENOUGH_REQUESTS: Final = 20
"""With fewer requests, the absence of errors proves nothing."""
QUIET_SECONDS: Final = 10
"""How long a canary waits before it concludes that there is too little traffic."""
OVERTIME_SECONDS: Final = 30
"""How much longer a canary may run while its result is unclear."""

Json = Mapping[str, Any]


# Requests


@dataclass(frozen=True)
class Request:
    """One line of Traefik's access log. `failed`: a 5xx status that the client did not cause."""

    at: datetime
    address: str  # of the pod that responded; empty if there was none
    seconds: float
    failed: bool
    host: str = ""
    path: str = "/"  # without the query string
    backend: str = ""  # Traefik's name of the Service; empty if the request reached none


def read_access_log(log: str) -> Iterator[Request]:
    """Parse Traefik's JSON access log, skipping all other lines."""
    for line in log.splitlines():
        with suppress(ValueError, LookupError, TypeError):
            entry = json.loads(line)
            yield Request(
                at=datetime.fromisoformat(entry["StartUTC"]),
                address=entry.get("ServiceAddr", "").rpartition(":")[0],
                seconds=entry["Duration"] / 1e9,
                failed=entry["DownstreamStatus"] >= 500 and not _is_caused_by_the_client(entry),
                host=entry.get("RequestHost", ""),
                path=entry.get("RequestPath", "/").partition("?")[0],
                backend=entry.get("ServiceName", ""),
            )


def _is_caused_by_the_client(entry: Mapping[str, Any]) -> bool:
    """Traefik itself answers 502 when an upload breaks off, and 500 when a chunked one does or the
    request is malformed. Anybody can send such requests, so they say nothing about a release."""
    received = entry.get("RequestContentSize", 0)
    announced = entry.get("request_Content-Length")
    is_upload = bool(received) or entry.get("RequestMethod") in ("POST", "PUT", "PATCH")
    if entry["DownstreamStatus"] == 500:
        # Traefik's own answer has no type. A Traefik with older settings does not log that.
        content_type = entry.get("origin_Content-Type")
        is_untyped = is_upload if content_type is None else not content_type
        return is_untyped and entry.get("OriginContentSize") == len("Internal Server Error")
    is_incomplete = announced != str(received) if announced else is_upload
    return entry["DownstreamStatus"] in (502, 504) and is_incomplete


def served_by(pods: Iterable[Json], requests: Iterable[Request]) -> list[Request]:
    """Return the requests that these pods served, but not an earlier pod with the same IP."""
    created = {
        pod["status"].get("podIP"): datetime.fromisoformat(pod["metadata"]["creationTimestamp"])
        for pod in pods
    }
    return [one for one in requests if one.address in created and one.at >= created[one.address]]


def failing_paths(requests: Iterable[Request]) -> list[tuple[str, int]]:
    """Return each path that had errors, with their number. The most frequent comes first."""
    return Counter(request.path for request in requests if request.failed).most_common()


# Errors


class Counts(NamedTuple):
    errors: int = 0
    requests: int = 0

    @staticmethod
    def of(requests: Collection[Request]) -> Counts:
        return Counts(sum(request.failed for request in requests), len(requests))

    @property
    def rate(self) -> float:
        return self.errors / self.requests if self.requests else 0

    def __str__(self) -> str:
        errors = "1 error" if self.errors == 1 else f"{self.errors:,} errors"
        requests = "1 request" if self.requests == 1 else f"{self.requests:,} requests"
        return f"{errors} in {requests}"


def users_get_errors(counts: Counts) -> bool:
    """Return True if at least 5 requests, and at least 5 % of them, have failed."""
    return counts.errors >= max(5, counts.requests / 20)


def p_value(new: Counts, old: Counts) -> float:
    """Return the chance that `new` has at least this many errors if both sides are equally good.

    This is Fisher's exact test, one-sided.
    """
    errors = new.errors + old.errors
    all_ways = _log_choose(new.requests + old.requests, errors)
    return sum(
        math.exp(
            _log_choose(new.requests, own) + _log_choose(old.requests, errors - own) - all_ways
        )
        for own in range(new.errors, min(errors, new.requests) + 1)
    )


def _log_choose(total: int, chosen: int) -> float:
    return math.lgamma(total + 1) - math.lgamma(chosen + 1) - math.lgamma(total - chosen + 1)


def is_worse(new: Counts, old: Counts) -> bool:
    """Return True if `new` has significantly more errors than `old`."""
    return new.errors >= 3 and new.rate > old.rate and p_value(new, old) < SIGNIFICANCE


def judge_canary(
    new: Counts, old: Counts, seconds: float, period: float
) -> Literal["reject", "promote", "wait"]:
    """Decide on a canary that has served for `seconds`. `period` is `verifySeconds`."""
    if is_worse(new, old):
        return "reject"
    if is_worse(old, new) or seconds >= period + OVERTIME_SECONDS:
        return "promote"
    if new.errors and p_value(new, old) < 0.3:  # Suspicious, but not yet significant.
        return "wait"
    per_second = (new.requests + old.requests) / max(seconds, 1)
    if seconds >= period:
        return "wait" if new.requests < 5 and per_second >= 1 else "promote"
    is_quiet = seconds >= QUIET_SECONDS and per_second * period < ENOUGH_REQUESTS
    return "promote" if is_quiet else "wait"


def baseline(requests: Collection[Request], now: datetime) -> Counts:
    """Summarize the minutes before a deploy. If an outage has just begun, only that counts."""
    last_minute = Counts.of([one for one in requests if now - one.at < timedelta(minutes=1)])
    whole = Counts.of(requests)
    return last_minute if is_worse(last_minute, whole) else whole


def errors_have_risen(requests: Collection[Request], before: Counts) -> bool:
    """Return True if users get significantly more errors than before, and that has not stopped."""
    counts = Counts.of(requests)
    if not before.errors:  # A service that was quiet, or did not exist, is presumed to work.
        before = Counts(0, max(before.requests, ENOUGH_REQUESTS))
    if not (users_get_errors(counts) and is_worse(counts, before)):
        return False
    in_order = sorted(requests, key=lambda request: request.at)
    split = len(in_order) * 2 // 3
    earlier, recent = Counts.of(in_order[:split]), Counts.of(in_order[split:])
    # For example, the database was down for a moment.
    has_recovered = not is_worse(recent, before) and recent.rate <= earlier.rate / 3
    return not has_recovered


def describe_traffic(counts: Counts) -> str:
    """Return what these requests have shown: `0 errors in 214 requests`."""
    if counts.requests >= ENOUGH_REQUESTS:
        return str(counts)
    return "too little traffic to judge" + (f" ({counts})" if counts.errors else "")


# Pods


def exit_count(pod: Json) -> int:
    """Return how often the containers of a long-running pod have exited."""
    return sum(
        status["restartCount"] + ("running" not in status["state"])
        for status in _containers(pod)
        if _last_exit(status)
    )


def pod_failure(pod: Json, earlier_exits: int = 0) -> str:
    """Return why the pod has stopped or restarted since it had `earlier_exits`, or ""."""
    if pod["status"].get("reason") == "Evicted":
        return "was evicted"
    if exit_count(pod) <= earlier_exits:
        return ""
    exits = filter(None, map(_last_exit, _containers(pod)))
    last = max(exits, key=lambda one: one.get("finishedAt") or "")
    if last.get("reason") == "OOMKilled":
        return "was OOM-killed"
    return f"exited with code {last['exitCode']}"


def keeps_restarting(pod: Json, now: datetime) -> bool:
    """Return True after three exits, if the last one is recent and followed a short run."""
    for last in map(_last_exit, _containers(pod)):
        if last.get("startedAt") and last.get("finishedAt") and exit_count(pod) >= 3:
            started, finished = map(datetime.fromisoformat, (last["startedAt"], last["finishedAt"]))
            if now - finished < timedelta(minutes=10) and finished - started < timedelta(hours=1):
                return True
    return False


def _containers(pod: Json) -> list[Json]:
    return list(pod["status"].get("containerStatuses") or ())


def _last_exit(status: Json) -> Json:
    states = (status.get("state") or {}, status.get("lastState") or {})
    return next((state["terminated"] for state in states if state.get("terminated")), {})
