"""A seeded simulation of the decisions that a deploy makes about one service."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import cycle
from statistics import median
from typing import Final, NamedTuple

import pytest

from honeydue.health.comparison import QUIET_SECONDS, Baseline, Trial, most_are, p_value
from honeydue.health.requests import Counts, Outcome, Request
from tests.support import sampling

START: Final = datetime(2026, 12, 1, 3, tzinfo=UTC)
Response = tuple[Outcome, float, str]
"""The outcome, the seconds and the path."""
Behaviour = Callable[[float, bool, random.Random], Response]
"""Takes the seconds since the first new pod was ready, and whether the pod is new."""
OK: Final[Response] = ("ok", 0.05, "/tasks")
FAILED: Final[Response] = ("failed", 0.05, "/tasks")
REFUSED: Final[Response] = ("refused", 0.05, "/tasks")
SLOW: Final[Response] = ("slow", 3, "/tasks")
HANGS: Final[Response] = ("failed", 100, "/tasks")


@pytest.mark.parametrize(
    ("new", "old", "expected"),
    [((4, 4), (0, 4), 1 / 70), ((3, 4), (1, 4), 17 / 70), ((0, 9), (5, 9), 1), ((0, 0), (0, 0), 1)],
)
def test_fishers_exact_test(new: tuple[int, int], old: tuple[int, int], expected: float) -> None:
    """The first two cases are Fisher's own example, the lady tasting tea."""
    assert p_value(Counts(*new), Counts(*old)) == pytest.approx(expected)


class Result(NamedTuple):
    rejected_by: str
    canary_requests: int
    canary_seconds: int


def deploy(
    seed: int, per_second: float, behave: Behaviour, period: int = 60, old_pods: int = 3
) -> Result:
    """Simulate a canary behind three round-robin proxies, and then a rollout of 20 seconds."""
    chance = random.Random(seed)
    turns = [chance.randrange(old_pods + 1) for _ in range(3)]

    def next_pod() -> str:
        proxy = chance.randrange(3)
        turns[proxy] += 1
        return "old" if turns[proxy] % (old_pods + 1) else "new"

    def arrivals(start: float, end: float, pod: str = "") -> Iterator[Request]:
        while (start := start + chance.expovariate(per_second)) < end:
            address = pod or next_pod()
            outcome, seconds, path = behave(start, address == "new", chance)
            yield Request(START + timedelta(seconds=start), address, seconds, outcome, path=path)

    def logged(pod: str, second: float) -> list[Request]:
        now = START + timedelta(seconds=second)
        return [one for one in sent if one.address == pod and one.ended <= now]

    baseline = Baseline(START, [one for one in arrivals(-60, 0, "old") if one.ended <= START])
    trial = Trial(baseline=baseline, since=START, share=1 / (old_pods + 1))
    sent: list[Request] = []
    second, verdict = 0, "wait"
    while verdict == "wait":
        sent += arrivals(second, second := second + 1)
        trial = replace(trial, seconds=second, new=logged("new", second), old=logged("old", second))
        verdict = trial.verdict(period)
    count = sum(one.address == "new" for one in sent)
    if verdict != "promote":
        return Result("canary", count, second)
    sent += arrivals(second, end := max(second + 20, period), "new")
    new = logged("new", end)
    fails = baseline.regression(new, baseline.broken_endpoints(trial.old)) or most_are(
        "failed", new
    )
    return Result("observation" if fails else "", count, second)


def noisy(chance: random.Random) -> Response:
    return chance.choices([REFUSED, FAILED, SLOW, OK], [10, 1, 3, 86])[0]


def scanner(at: float, _: bool, chance: random.Random) -> Response:
    is_scan = 10 < at < 30 and chance.random() < 0.8
    return ("refused", 0.01, f"/{chance.random()}.php") if is_scan else noisy(chance)


def broken_client(at: float, _: bool, chance: random.Random) -> Response:
    return ("failed", 0.01, "/export") if at > 5 and chance.random() < 0.2 else noisy(chance)


GOOD: Final[dict[str, Behaviour]] = {
    "10 % 4xx, 1 % 5xx and 3 % slow": lambda _, __, chance: noisy(chance),
    "10 % 5xx": lambda _, __, chance: FAILED if chance.random() < 0.1 else OK,
    "a scanner for 20 s": scanner,
    "a slow database for 20 s": lambda at, _, chance: SLOW if 10 < at < 30 else noisy(chance),
    "no database for 20 s": lambda at, _, chance: FAILED if 10 < at < 30 else noisy(chance),
    "slow for its first 8 s": lambda at, new, chance: SLOW if new and at < 8 else noisy(chance),
    "a client starts to call a broken path": broken_client,
}


@pytest.mark.gate
@pytest.mark.sampled
def test_under_one_percent_of_good_releases_are_rejected() -> None:
    seeds = sampling.seeds(40 * len(GOOD))
    results = [deploy(seed, 3, behave) for seed, behave in zip(seeds, cycle(GOOD.values()))]
    assert sum(bool(result.rejected_by) for result in results) < len(results) / 100


@pytest.mark.parametrize("period", [5, 60])
@pytest.mark.parametrize(
    ("response", "limit"), [(FAILED, 8), (REFUSED, 8), (HANGS, 12), (("slow", 8, "/tasks"), 20)]
)
@pytest.mark.gate
def test_the_canary_rejects_a_bad_release_after_a_few_requests(
    response: Response, limit: int, period: int
) -> None:
    def behave(_: float, is_new: bool, chance: random.Random) -> Response:
        return response if is_new else noisy(chance)

    results = [deploy(seed, 3, behave, period) for seed in range(50)]
    assert {one.rejected_by for one in results} == {"canary"}
    assert median(one.canary_requests for one in results) <= limit


@pytest.mark.parametrize(("response", "rate"), [(FAILED, 0.2), (HANGS, 0.5)])
@pytest.mark.gate
def test_the_canary_rejects_a_partly_broken_release(response: Response, rate: float) -> None:
    def behave(_: float, is_new: bool, chance: random.Random) -> Response:
        return response if is_new and chance.random() < rate else OK

    assert {deploy(seed, 10, behave).rejected_by for seed in range(20)} == {"canary"}


@pytest.mark.parametrize("response", [FAILED, REFUSED, SLOW, HANGS, OK])
def test_a_canary_without_old_pods_is_judged_against_the_baseline(response: Response) -> None:
    result = deploy(0, 3, lambda _, is_new, __: response if is_new else OK, old_pods=0)
    assert result.rejected_by == ("" if response == OK else "canary")


@pytest.mark.parametrize(("response", "rate"), [(FAILED, 1), (FAILED, 0.3), (HANGS, 1), (SLOW, 1)])
@pytest.mark.gate
def test_a_migration_that_breaks_old_and_new_pods_is_rejected(
    response: Response, rate: float
) -> None:
    def behave(at: float, _: bool, chance: random.Random) -> Response:
        return response if at > 0 and chance.random() < rate else OK

    assert all(deploy(seed, 3, behave).rejected_by for seed in range(20))


@pytest.mark.parametrize(
    ("per_second", "behave"),
    [(0.05, lambda *_: OK), (3, lambda _, is_new, chance: noisy(chance) if is_new else FAILED)],
)
@pytest.mark.gate
def test_neither_a_quiet_service_nor_a_fix_waits_for_the_canary(
    per_second: float, behave: Behaviour
) -> None:
    results = [deploy(seed, per_second, behave) for seed in range(100)]
    assert {one.rejected_by for one in results} == {""}
    assert median(one.canary_seconds for one in results) <= QUIET_SECONDS


def requests(count: int, outcome: Outcome, path: str = "/", second: int = 0) -> list[Request]:
    return [Request(START + timedelta(seconds=second), "", 0, outcome, path=path)] * count


def test_an_outage_that_has_ended_excuses_nothing() -> None:
    healthy = requests(30, "ok", second=-5)
    assert not Baseline(START, healthy, earlier=Counts(90, 100)).failures().affected
    assert not Baseline(START, requests(500, "failed", second=-20) + healthy).failures().affected


def test_only_a_trustworthy_baseline_shows_that_a_path_never_worked() -> None:
    old = requests(5, "failed", "/export") + requests(5, "failed", "/tasks")
    baseline = Baseline(START, requests(1, "ok", "/tasks"))
    assert baseline.broken_endpoints(old) == {"GET /export"}
    assert not replace(baseline, is_complete=False).broken_endpoints(old)
    assert not replace(baseline, earlier=Counts()).broken_endpoints(old)


@pytest.mark.parametrize(
    ("new", "old"),
    [
        (requests(30, "failed", "/export"), requests(30, "failed", "/export")),
        (requests(30, "refused", "/old.js"), requests(30, "ok", "/old.js")),
    ],
    ids=["a client in step with the round robin", "renamed assets"],
)
def test_a_canary_is_not_blamed_for_the_requests_that_it_gets(
    new: list[Request], old: list[Request]
) -> None:
    trial = Trial(baseline=Baseline(START), since=START, seconds=60, share=1 / 4)
    assert replace(trial, new=new, old=old + requests(60, "ok")).verdict(60) == "promote"


def test_a_missing_or_tainted_baseline_excuses_nothing() -> None:
    assert Baseline(START).regression((requests(4, "ok") + requests(1, "failed")) * 50) == "failed"
    refused = requests(50, "refused")
    assert Baseline(START, refused, earlier=Counts(0, 50)).regression(refused) == "refused"


def test_traffic_that_came_in_bursts_is_missed_too() -> None:
    bursts = [one for second in range(-60, 0, 5) for one in requests(5, "ok", second=second)]
    assert Baseline(START, bursts).has_dried_up([], START + timedelta(seconds=60), 60)


def test_a_canary_that_refuses_connections_is_rejected_although_retries_hide_it() -> None:
    trial = Trial(baseline=Baseline(START), since=START, share=1 / 4, old=requests(36, "ok"))
    assert replace(trial, seconds=12).verdict(60) == "missing"
