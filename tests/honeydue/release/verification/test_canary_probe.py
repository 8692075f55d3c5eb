"""Which evidence lets a canary pass its `smokeTest` paths. test_canary.py uses it."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime
from itertools import cycle
from types import SimpleNamespace
from typing import Any, Final

import httpx
import pytest

from honeydue.health.comparison import Baseline, Trial
from honeydue.health.requests import Request
from honeydue.health.urls import UrlCheck
from honeydue.release.verification import canary_probe
from honeydue.release.verification.canary_probe import CanaryProbe

NOW: Final = datetime.now(UTC)
OK: Final = Request(NOW, "", 0, "ok", path="/caf%C3%A9")


def respond_with(monkeypatch: pytest.MonkeyPatch, status: Callable[[httpx.Request], int]) -> None:
    """Send each request at once, without a thread or a delay."""

    def without_a_thread(target: Callable[..., None], args: Any, **_: bool) -> SimpleNamespace:
        return SimpleNamespace(start=lambda: target(*args))

    monkeypatch.setattr("time.sleep", lambda _: None)
    monkeypatch.setattr(canary_probe, "Thread", without_a_thread)
    monkeypatch.setenv("HONEYDUE_EDGE", "192.0.2.1:443")  # No name is looked up.
    monkeypatch.setattr(
        httpx.HTTPTransport, "handle_request", lambda _, request: httpx.Response(status(request))
    )


@pytest.mark.parametrize(
    ("new", "old", "result"),
    [
        ([OK] * 10, [], "served"),
        ([OK], [], "served"),
        ([replace(OK, outcome="failed"), OK] * 15, [], "rejected"),
        ([replace(OK, outcome="refused", status=429)] * 30, [], "unchecked"),
        ([], [OK] * 90, "unchecked"),
        ([replace(OK, outcome="refused")] * 30, [], "rejected"),
        ([replace(OK, status=302)] * 30, [], "rejected"),
        ([], [OK], "unchecked"),
    ],
    ids=[
        "it works",
        "it gets few requests",
        "it fails every other",
        "it is rate limited",
        "old pods get every request",
        "it returns 404",
        "it redirects",
        "Cloudflare caches it",
    ],
)
def test_only_the_canarys_own_response_counts(
    monkeypatch: pytest.MonkeyPatch, new: list[Request], old: list[Request], result: str
) -> None:
    respond_with(monkeypatch, lambda _: 200)
    probe = CanaryProbe(
        [UrlCheck("api", "https://api.honeydue.test/café?page=1", is_required=True)], {}
    )
    (check,) = probe.pending.values()
    new, old = ([replace(request, mark=check.mark) for request in side] for side in (new, old))
    strangers = [replace(OK, mark="guessed")] * 20
    trial = Trial(baseline=Baseline(), since=NOW, share=1 / 4)
    assert not probe.step(trial, new + strangers, old)
    assert bool(probe.pending) == (result != "served" or len(new) < 10)
    rejected = probe.step(replace(trial, seconds=60), new + strangers, old)
    assert bool(rejected) == (result == "rejected")
    assert bool(probe.served) == (result == "served")
    assert bool(probe.unchecked) == (result == "unchecked")


def test_all_paths_share_one_deadline() -> None:
    probe = CanaryProbe(
        [UrlCheck("api", f"https://api.honeydue.test/{path}") for path in "abc"], {}
    )
    probe.step(Trial(baseline=Baseline(), since=NOW, share=1 / 4, seconds=30), [], [])
    assert not probe.pending


@pytest.mark.parametrize(
    ("interval", "hangs", "served"), [(0.01, False, 2), (1, False, 1), (0.01, True, 0)]
)
def test_two_paths_behind_a_rate_limit_fail_only_if_a_request_does(
    monkeypatch: pytest.MonkeyPatch, interval: float, hangs: bool, served: int
) -> None:
    new: list[Request] = []
    old: list[Request] = []
    round_robin = cycle([new, old])

    def status(request: httpx.Request) -> int:
        log = next(round_robin)
        if hangs and log is new:
            raise httpx.ReadTimeout("no response")
        log.append(replace(OK, mark=request.headers["Content-Type"].rpartition("=")[2]))
        return 200

    respond_with(monkeypatch, status)
    urls = [f"https://api.honeydue.test/{path}" for path in "ab"]
    probe = CanaryProbe(
        [UrlCheck("api", url, is_required=True, interval=interval) for url in urls], {}
    )
    trial = Trial(baseline=Baseline(), since=NOW, share=1 / 2)
    failures = [probe.step(replace(trial, seconds=2 * step), new, old) for step in range(16)]
    assert (any(failures), len(probe.served)) == (hangs, served)


def test_a_redirect_to_another_host_of_the_service_is_judged_by_that_host(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    main = "https://api.honeydue.test/version"

    def respond(_: object, request: httpx.Request) -> httpx.Response:
        is_www = request.headers["host"].startswith("www")
        return httpx.Response(301 if is_www else 200, headers={"Location": main})

    respond_with(monkeypatch, lambda _: 200)
    monkeypatch.setattr(httpx.HTTPTransport, "handle_request", respond)
    www = UrlCheck("api", main.replace("api", "www"), is_required=True)
    probe = CanaryProbe([replace(www, mirrors={"api.honeydue.test": main})], {})
    (check,) = probe.pending.values()
    trial = Trial(baseline=Baseline(), since=NOW, share=1 / 4)
    probe.step(trial, [], [])
    logged = [replace(OK, status=status, mark=check.mark) for status in (301, 200) * 15]
    assert not probe.step(replace(trial, seconds=60), logged, [])
    assert probe.served == ["/version"]
