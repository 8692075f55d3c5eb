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
from hypothesis import given, strategies

from honeydue.health.comparison import OVERTIME_SECONDS, QUIET_SECONDS, Baseline, Trial, p_value
from honeydue.health.requests import Counts, Request, RequestOutcome, users_get_errors
from tests.support import sampling

START: Final = datetime(2026, 12, 1, 3, tzinfo=UTC)
Response = tuple[RequestOutcome, float, str]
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
            client = "broken" if path == "/export" else str(int(start * 1000) % 20)
            at = START + timedelta(seconds=start)
            yield Request(at, address, seconds, outcome, path=path, client=client)

    def logged(pod: str, second: float) -> list[Request]:
        now = START + timedelta(seconds=second)
        return [request for request in sent if request.address == pod and request.ended <= now]

    baseline = Baseline([request for request in arrivals(-300, 0, "old") if request.ended <= START])
    trial = Trial(baseline=baseline, since=START, share=1 / (old_pods + 1))
    sent: list[Request] = []
    second, verdict = 0, "wait"
    while verdict == "wait":
        sent += arrivals(second, second := second + 1)
        trial = replace(trial, seconds=second, new=logged("new", second), old=logged("old", second))
        verdict = trial.verdict(period)
    count = sum(request.address == "new" for request in sent)
    if verdict != "promote":
        return Result("canary", count, second)
    sent += arrivals(second, end := max(second + 20, period), "new")
    fails = baseline.rejects(logged("new", end))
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
    "slow for its first 8 s": lambda at, new, chance: SLOW if new and at < 8 else noisy(chance),
    "a client starts to call a broken path": broken_client,
}


@pytest.mark.simulation
@pytest.mark.sampled
def test_under_one_percent_of_good_releases_are_rejected() -> None:
    seeds = sampling.seeds(40 * len(GOOD))
    results = [deploy(seed, 3, behave) for seed, behave in zip(seeds, cycle(GOOD.values()))]
    assert sum(bool(result.rejected_by) for result in results) < len(results) / 100


@pytest.mark.parametrize("period", [5, 60])
@pytest.mark.parametrize(
    ("response", "limit"), [(FAILED, 8), (REFUSED, 8), (HANGS, 12), (("slow", 8, "/tasks"), 20)]
)
@pytest.mark.simulation
def test_the_canary_rejects_a_bad_release_after_a_few_requests(
    response: Response, limit: int, period: int
) -> None:
    def behave(_: float, is_new: bool, chance: random.Random) -> Response:
        return response if is_new else noisy(chance)

    results = [deploy(seed, 3, behave, period) for seed in range(50)]
    assert {result.rejected_by for result in results} == {"canary"}
    assert median(result.canary_requests for result in results) <= limit


@pytest.mark.parametrize(("response", "rate"), [(FAILED, 0.2), (HANGS, 0.5)])
@pytest.mark.simulation
def test_the_canary_rejects_a_partly_broken_release(response: Response, rate: float) -> None:
    def behave(_: float, is_new: bool, chance: random.Random) -> Response:
        return response if is_new and chance.random() < rate else OK

    assert {deploy(seed, 10, behave).rejected_by for seed in range(20)} == {"canary"}


@pytest.mark.parametrize("response", [FAILED, REFUSED, SLOW, OK])
def test_without_old_pods_only_failures_reject_a_canary(response: Response) -> None:
    result = deploy(0, 3, lambda _, is_new, __: response if is_new else OK, old_pods=0)
    assert result.rejected_by == ("canary" if response == FAILED else "")


@pytest.mark.parametrize(("response", "rate"), [(FAILED, 1), (FAILED, 0.3)])
@pytest.mark.simulation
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
@pytest.mark.simulation
def test_neither_a_quiet_service_nor_a_fix_waits_for_the_canary(
    per_second: float, behave: Behaviour
) -> None:
    results = [deploy(seed, per_second, behave) for seed in range(100)]
    assert {result.rejected_by for result in results} == {""}
    assert median(result.canary_seconds for result in results) <= QUIET_SECONDS


def requests(
    count: int, outcome: RequestOutcome, path: str = "/", second: int = 0
) -> list[Request]:
    at = START + timedelta(seconds=second)
    return [Request(at, "", 0, outcome, path=path, client=str(number)) for number in range(count)]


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
    trial = Trial(baseline=Baseline(), since=START, seconds=60, share=1 / 4)
    assert replace(trial, new=new, old=old + requests(60, "ok")).verdict(60) == "promote"


def test_a_canary_that_refuses_connections_is_rejected_although_retries_hide_it() -> None:
    trial = Trial(baseline=Baseline(), since=START, share=1 / 4, old=requests(36, "ok"))
    assert replace(trial, seconds=12).verdict(60) == "missing"


def test_only_an_outage_that_lasts_and_that_no_deploy_has_caused_excuses_failures() -> None:
    outage = requests(50, "failed", second=-200)
    assert not Baseline(outage).rejects(outage)
    assert Baseline().rejects(outage)
    assert Baseline(outage + requests(5, "ok")).rejects(outage)
    assert Baseline(outage, earlier=Counts(0, 50)).rejects(outage)


def any_requests(
    clients: list[str], outcomes: list[RequestOutcome]
) -> strategies.SearchStrategy[list[Request]]:
    request = strategies.builds(
        Request,
        at=strategies.integers(0, 90).map(lambda second: START + timedelta(seconds=second)),
        address=strategies.just(""),
        seconds=strategies.sampled_from([0.1, 3, 100]),
        outcome=strategies.sampled_from(outcomes),
        client=strategies.sampled_from(clients),
    )
    bursts = strategies.lists(strategies.tuples(request, strategies.integers(1, 30)), max_size=5)
    return bursts.map(lambda drawn: [item for item, count in drawn for _ in range(count)])


ANYTHING: Final = any_requests(["anna", "ben"], ["ok", "failed", "slow", "refused"])


@pytest.mark.sampled
@sampling.examples(60)
@given(
    ANYTHING,
    any_requests(["anna", "ben"], ["ok", "slow", "refused"]),
    any_requests(["scanner"], ["failed", "ok"]),
)
def test_invariant_28_one_client_decides_nothing(
    before: list[Request], users: list[Request], scanner: list[Request]
) -> None:
    assert not users_get_errors(users + scanner)
    trial = Trial(baseline=Baseline(before), since=START, seconds=90, share=1, new=users + scanner)
    assert trial.verdict(60) == "promote"


@pytest.mark.sampled
@sampling.examples(60)
@given(ANYTHING, ANYTHING, ANYTHING, strategies.sampled_from([1, 1 / 2, 1 / 4]))
def test_invariant_29_a_canary_has_a_verdict_after_its_overtime(
    before: list[Request], new: list[Request], old: list[Request], share: float
) -> None:
    trial = Trial(baseline=Baseline(before), since=START, share=share, new=new, old=old)
    assert replace(trial, seconds=5 + OVERTIME_SECONDS).verdict(5) != "wait"


def quiet_traffic(chance: random.Random, sessions_an_hour: int) -> Iterator[Request]:
    """Yield ten minutes of sessions. A scanner and an expired token appear during the deploy."""

    def burst(
        client: str, at: float, outcomes: list[RequestOutcome], pause: float
    ) -> Iterator[Request]:
        for outcome in outcomes:
            at += chance.expovariate(1 / pause)
            path = f"/{chance.randrange(1000 if client == 'scanner' else 5)}"
            yield Request(
                START + timedelta(seconds=at), "", 0.05, outcome, path=path, client=client
            )

    for number in range(sessions_an_hour):
        if (began := chance.uniform(-400, 3200)) < 200:
            outcomes = [noisy(chance)[0] for _ in range(chance.randint(3, 30))]
            yield from burst(f"user {number}", began, outcomes, 2)
    yield from burst("expired", chance.uniform(0, 60), ["refused"] * 6, 0.5)
    scan: list[RequestOutcome] = ["failed"] * chance.randint(12, 40)
    yield from burst("scanner", chance.uniform(0, 60), scan, 0.3)


def rejects_a_quiet_release(seed: int, sessions_an_hour: int) -> bool:
    chance = random.Random(seed)
    log = sorted(quiet_traffic(chance, sessions_an_hour), key=lambda request: request.at)
    pods = chance.choice([1, 2, 4])
    turns = [chance.randrange(pods) for _ in range(3)]

    def between(start: int, end: int) -> list[Request]:
        return [request for request in log if start <= (request.at - START).total_seconds() < end]

    baseline, second, verdict = Baseline(between(-300, 0)), 0, "wait"
    new: list[Request] = []
    old: list[Request] = []
    while verdict == "wait":
        for request in between(second, second + 1):
            proxy = chance.randrange(3)
            turns[proxy] += 1
            (old if turns[proxy] % pods else new).append(request)
        second += 1
        trial = Trial(baseline=baseline, since=START, share=1 / pods, new=new, old=old)
        verdict = replace(trial, seconds=second).verdict(60)
    return verdict != "promote" or baseline.rejects(new + between(second, max(second + 40, 60)))


@pytest.mark.simulation
@pytest.mark.sampled
@pytest.mark.parametrize("sessions_an_hour", [0, 10, 100])
def test_a_quiet_production_rejects_under_one_percent_of_good_releases(
    sessions_an_hour: int,
) -> None:
    results = [rejects_a_quiet_release(seed, sessions_an_hour) for seed in sampling.seeds(300)]
    print(f"{sum(results)} of {len(results)} were rejected")
    assert sum(results) < len(results) / 100
