"""Classifies the requests in Traefik's access log, for deploys, `ops status` and the alerts.

tests/honeydue/kubernetes/test_traefik.py produces each case with the real Traefik.
"""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Collection, Container, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import cached_property
from typing import Final, Literal, NamedTuple

from honeydue.health.objects import Json, created
from honeydue.health.pods import without_ended

SLOW_SECONDS: Final = 2
GIVE_UP_SECONDS: Final = 4
"""A client that leaves after this long was waiting in vain. Many libraries give up after five."""
LONG_POLL_SECONDS: Final = 10
_REFUSAL_SECONDS: Final = 0.015
"""A pod refuses a connection sooner than a client behind Cloudflare can abort its upload."""
_STALLED_UPLOAD_SECONDS: Final = 300  # between Traefik's dial timeout and its read timeout
_TRANSFER_BYTES: Final = 256 * 1024
_STREAM_TYPES: Final = re.compile("stream|ndjson|grpc|multipart/|audio/|video/|image/")
_CLIENT_CLOSED: Final = 499
_PROXY_ERRORS: Final = {500: "Internal Server Error", 502: "Bad Gateway", 504: "Gateway Timeout"}

Outcome = Literal["failed", "slow", "refused", "ok"]


@dataclass(frozen=True)
class Request:
    """One HTTP request from Traefik's access log.

    | outcome | meaning                                                               |
    | failed  | a 5xx that the client did not cause, or a client that gave up waiting |
    | slow    | over SLOW_SECONDS, and not a stream                                   |
    | refused | a 4xx from the pod                                                    |
    | ok      | the rest                                                              |
    """

    at: datetime  # when it arrived
    address: str  # of the pod that Traefik chose; empty if there was none
    seconds: float
    outcome: Outcome
    host: str = ""
    method: str = "GET"
    path: str = ""  # without the query string; empty if Traefik does not log paths
    backend: str = ""  # Traefik's name of the Service; empty if the request reached none
    is_stream: bool = False
    """True if it is long by design: a WebSocket, SSE, a long poll, an upload or a download."""
    was_cancelled: bool = False

    @cached_property
    def ended(self) -> datetime:
        return self.at + timedelta(seconds=self.seconds)

    @cached_property
    def endpoint(self) -> str:
        return f"{self.method} {self.path}"

    @property
    def has_succeeded(self) -> bool:
        return self.outcome in ("ok", "slow") and not self.was_cancelled


def read_access_log(log: str) -> Iterator[Request]:
    """Parse Traefik's JSON access log, skipping all other lines.

    Quick cancellations, aborted uploads and malformed requests are omitted. Anyone can send them,
    and they show neither that the application works nor that it fails.
    """
    # JSON escapes a line feed, but not every character at which `splitlines` would split. The
    # first line may be the end of a long entry, and so be any text that a client has chosen.
    for line in log.split("\n"):
        with suppress(ValueError, LookupError, TypeError, RecursionError):
            entry = json.loads(line)
            if not _is_caused_by_the_client(entry):
                yield Request(
                    at=datetime.fromisoformat(entry["StartUTC"]),
                    address=entry.get("ServiceAddr", "").rpartition(":")[0],
                    seconds=_seconds(entry),
                    outcome=_classify(entry),
                    host=entry.get("RequestHost", ""),
                    method=entry.get("RequestMethod", "GET"),
                    path=entry.get("RequestPath", "").partition("?")[0],
                    backend=entry.get("ServiceName", ""),
                    is_stream=_is_stream(entry),
                    was_cancelled=_was_cancelled(entry),
                )


def _classify(entry: Json) -> Outcome:
    status, seconds = entry["DownstreamStatus"], _seconds(entry)
    if _was_cancelled(entry):
        return "failed" if seconds >= GIVE_UP_SECONDS else "slow"
    if status >= 500:
        return "failed"
    if status >= 400 and entry.get("ServiceAddr"):
        return "refused"
    return "slow" if seconds > SLOW_SECONDS and not _is_stream(entry) else "ok"


def _seconds(entry: Json) -> float:
    return float(entry["Duration"] / 1e9)


def _was_cancelled(entry: Json) -> bool:
    """Return True if the client left before the response, or in the middle of a page."""
    if entry["DownstreamStatus"] == _CLIENT_CLOSED:
        return True
    return _was_cut_off(entry) and not _is_stream(entry)


def _was_cut_off(entry: Json) -> bool:
    """Traefik logs the pod's own status only once the whole response has been sent.

    Until then, that field is 0, or has the error of an attempt that Traefik has retried.
    """
    is_unfinished = entry.get("OriginStatus") in (0, *_PROXY_ERRORS)
    return entry["DownstreamStatus"] == 200 and is_unfinished and "ServiceAddr" in entry


def _is_stream(entry: Json) -> bool:
    if entry["DownstreamStatus"] in (0, 101):  # A WebSocket is logged without a status.
        return True
    types = " ".join(entry.get(f"{side}_Content-Type", "") for side in ("request", "downstream"))
    size = max(entry.get("RequestContentSize", 0), entry.get("DownstreamContentSize", 0))
    is_page = "downstream_Content-Length" in entry or "text/html" in types
    is_endless = _was_cut_off(entry) and not is_page
    return is_endless or size >= _TRANSFER_BYTES or bool(_STREAM_TYPES.search(types))


def _is_caused_by_the_client(entry: Json) -> bool:
    status, seconds = entry["DownstreamStatus"], _seconds(entry)
    if _was_cancelled(entry):
        return seconds <= SLOW_SECONDS or _may_lack_its_body(entry)
    if not _is_from_traefik(entry):
        return False
    if status == 500:  # an aborted chunked upload, or a malformed request
        return True
    if not _may_lack_its_body(entry):
        return False
    # Traefik reads the body once it has connected to the pod. If it has read nothing, only the
    # duration tells an unreachable pod from a client that sent nothing.
    limit = _REFUSAL_SECONDS if status == 502 else _STALLED_UPLOAD_SECONDS
    return bool(entry.get("RequestContentSize")) or seconds > limit


def _is_from_traefik(entry: Json) -> bool:
    """Return True for Traefik's own error response, which has no Content-Type."""
    text = _PROXY_ERRORS.get(entry["DownstreamStatus"])
    response = entry.get("origin_Content-Type"), entry.get("OriginContentSize")
    return text is not None and response == ("", len(text))


def _may_lack_its_body(entry: Json) -> bool:
    """The log does not show whether a body without a Content-Length was complete."""
    received = entry.get("RequestContentSize", 0)
    if announced := entry.get("request_Content-Length"):
        return bool(announced != str(received))
    return bool(received) or entry.get("RequestMethod") in ("POST", "PUT", "PATCH")


def long_polls(requests: Collection[Request]) -> set[str]:
    """Return the endpoints of one service that appear to hold their requests on purpose.

    A single log line cannot show that. An endpoint qualifies if a quarter of its requests succeed
    after LONG_POLL_SECONDS or more, and at most half are cancelled. If most endpoints qualify, the
    service is slow, and none does.
    """
    totals = Counter(one.endpoint for one in requests)
    held = Counter(
        one.endpoint for one in requests if one.has_succeeded and one.seconds >= LONG_POLL_SECONDS
    )
    cancelled = Counter(one.endpoint for one in requests if one.was_cancelled)
    found = {name for name in held if 2 * cancelled[name] <= totals[name] <= 4 * held[name]}
    return found if 2 * len(found) <= len(totals) else set()


def with_long_polls(requests: Iterable[Request], endpoints: Container[str]) -> list[Request]:
    """Classify these endpoints' requests as streams, which a client may cancel at any time."""
    classified = []
    for one in requests:
        if one.endpoint not in endpoints:
            classified.append(one)
        elif not one.was_cancelled:
            outcome = "ok" if one.has_succeeded else one.outcome
            classified.append(replace(one, outcome=outcome, is_stream=True))
    return classified


def served_by(pods: Iterable[Json], requests: Iterable[Request]) -> list[Request]:
    """Return the requests that these pods served, excluding earlier pods with the same IP."""
    since = {pod["status"].get("podIP"): created(pod) for pod in without_ended(pods)}
    return [one for one in requests if one.address in since and one.at >= since[one.address]]


def ended_within(seconds: float, requests: Iterable[Request], now: datetime) -> list[Request]:
    return [one for one in requests if (now - one.ended).total_seconds() < seconds]


class Counts(NamedTuple):
    """How many of a number of requests had a certain outcome."""

    affected: int = 0
    requests: int = 0

    @staticmethod
    def of(requests: Collection[Request], outcome: Outcome = "failed") -> Counts:
        return Counts(sum(one.outcome == outcome for one in requests), len(requests))

    @property
    def rate(self) -> float:
        return self.affected / self.requests if self.requests else 0


def describe(requests: Collection[Request]) -> str:
    """Say what was seen, such as `214 requests: 0 failed, 2 slow`."""
    if not requests:
        return "no completed requests"
    counts = Counter(one.outcome for one in requests)
    total = "1 request" if len(requests) == 1 else f"{len(requests):,} requests"
    refused = f", {counts['refused']:,} refused" if counts["refused"] else ""
    return f"{total}: {counts['failed']:,} failed, {counts['slow']:,} slow{refused}"


def users_get_errors(requests: Collection[Request]) -> bool:
    """Return True if at least 5 requests, and at least 5 % of them, have failed."""
    return Counts.of(requests).affected >= max(5, len(requests) / 20)


def errors_continue(requests: Iterable[Request], now: datetime) -> bool:
    """Return True if at least 5 % of the requests of the last 110 seconds have failed."""
    return Counts.of(ended_within(110, requests, now)).rate >= 0.05
