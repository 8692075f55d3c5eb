"""Which evidence lets a canary pass its `smokeTest` paths. test_canary.py uses it."""

from __future__ import annotations

from dataclasses import replace
from datetime import UTC, datetime
from typing import Final

import pytest

from honeydue.health.comparison import Baseline, Trial
from honeydue.health.requests import Request
from honeydue.health.urls import UrlCheck
from honeydue.release.verification.canary_probe import CanaryProbe

NOW: Final = datetime.now(UTC)
OK: Final = Request(NOW, "", 0, "ok", path="/caf%C3%A9")


@pytest.mark.parametrize(
    ("new", "old", "result"),
    [
        ([OK] * 10, [], "served"),
        ([OK], [], "served"),
        ([replace(OK, outcome="failed"), OK] * 15, [], "rejected"),
        ([replace(OK, outcome="refused", status=429)] * 30, [], "unchecked"),
        ([], [OK] * 90, "rejected"),
        ([replace(OK, outcome="refused")] * 30, [], "rejected"),
        ([replace(OK, status=302)] * 30, [], "rejected"),
        ([], [OK], "unchecked"),
    ],
    ids=[
        "it works",
        "it gets few requests",
        "it fails every other",
        "it is rate limited",
        "it hangs",
        "it returns 404",
        "it redirects",
        "Cloudflare caches it",
    ],
)
def test_only_the_canarys_own_response_counts(
    monkeypatch: pytest.MonkeyPatch, new: list[Request], old: list[Request], result: str
) -> None:
    monkeypatch.setattr(CanaryProbe, "_send", lambda *_: None)
    probe = CanaryProbe(
        [UrlCheck("api", "https://api.honeydue.test/café?page=1", is_required=True)]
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
    probe = CanaryProbe([UrlCheck("api", f"https://api.honeydue.test/{path}") for path in "abc"])
    probe.step(Trial(baseline=Baseline(), since=NOW, share=1 / 4, seconds=30), [], [])
    assert not probe.pending
