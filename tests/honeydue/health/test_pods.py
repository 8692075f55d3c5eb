"""The health rules, and a seeded simulation of the decisions that a deploy makes with them."""

from __future__ import annotations

import json
import random
import subprocess
import sys
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from importlib.resources import files
from pathlib import Path
from statistics import median
from typing import Any, Final

import pytest

from honeydue import health
from honeydue.alerts import heartbeat
from honeydue.health import Counts, Request

START: Final = datetime(2026, 12, 1, 3, tzinfo=UTC)
PERIOD: Final = 60
Rate = Callable[[float, bool], float]
"""Takes the seconds since the first new pod was ready, and whether the pod is new."""


def test_the_monitor_needs_only_its_mounted_files_and_the_standard_library(tmp_path: Path) -> None:
    for source in heartbeat.SOURCES:
        package, _, inside = source.partition("/")
        copy = tmp_path / source
        copy.parent.mkdir(parents=True, exist_ok=True)
        copy.write_bytes(files(package).joinpath(inside).read_bytes())
    imports = "import honeydue.alerts.monitor; from cronsim import CronSim"
    subprocess.run([sys.executable, "-E", "-S", "-c", imports], cwd=tmp_path, check=True)


@pytest.mark.parametrize(
    ("new", "old", "expected"),
    [((4, 4), (0, 4), 1 / 70), ((3, 4), (1, 4), 17 / 70), ((0, 9), (5, 9), 1), ((0, 0), (0, 0), 1)],
)
def test_fishers_exact_test(new: tuple[int, int], old: tuple[int, int], expected: float) -> None:
    """The first two cases are Fisher's own example, the lady tasting tea."""
    assert health.p_value(Counts(*new), Counts(*old)) == pytest.approx(expected)


def deploy(seed: int, per_second: float, rate: Rate) -> tuple[str, int, int]:
    """Simulate one new pod beside three old ones, and then a rollout of 20 seconds.

    Return the step that rejected the release or "", the canary's errors, and its seconds.
    """
    chance = random.Random(seed)

    def arrivals(start: float, end: float) -> list[float]:
        times = []
        while (start := start + chance.expovariate(per_second)) < end:
            times.append(start)
        return times

    def request(at: float, is_new: bool) -> Request:
        return Request(START + timedelta(seconds=at), "", 0, chance.random() < rate(at, is_new))

    before = health.baseline([request(at, False) for at in arrivals(-60, 0)], START)
    new: list[Request] = []
    counts = {True: Counts(), False: Counts()}
    second, verdict = 0, "wait"
    while verdict == "wait":
        for at in arrivals(second, second := second + 1):
            is_new = chance.random() < 1 / 4
            one, own = request(at, is_new), counts[is_new]
            counts[is_new] = Counts(own.errors + one.failed, own.requests + 1)
            new += [one] * is_new
        verdict = health.judge_canary(counts[True], counts[False], second, PERIOD)
    errors = Counts.of(new).errors
    if verdict == "reject":
        return "canary", errors, second
    new += [request(at, True) for at in arrivals(second, max(second + 20, PERIOD))]
    return "observation" if health.errors_have_risen(new, before) else "", errors, second


GOOD: Final[dict[str, Rate]] = {
    "1 % of errors": lambda *_: 0.01,
    "10 % of errors": lambda *_: 0.1,
    "the database is down for 20 s": lambda at, _: 1 if 10 < at < 30 else 0,
    "the same, with 1 % of errors": lambda at, _: 1 if 10 < at < 30 else 0.01,
}


@pytest.mark.parametrize("per_second", [1, pytest.param(10, marks=pytest.mark.long)])
@pytest.mark.parametrize("situation", GOOD)
def test_under_one_percent_of_good_releases_are_rejected(situation: str, per_second: int) -> None:
    rejected = [
        step for seed in range(1000) if (step := deploy(seed, per_second, GOOD[situation])[0])
    ]
    print(f"{situation}, {per_second}/s: {len(rejected)} of 1000")
    assert len(rejected) < 10


@pytest.mark.parametrize(("per_second", "rate"), [(3, 1), (10, 1), (10, 0.2)])
def test_the_canary_rejects_a_bad_release_after_a_few_errors(per_second: int, rate: float) -> None:
    results = [deploy(seed, per_second, lambda _, is_new: rate * is_new) for seed in range(200)]
    assert {step for step, _, _ in results} == {"canary"}
    assert median(errors for _, errors, _ in results) <= 6


@pytest.mark.parametrize("rate", [1, 0.3])
def test_the_observation_rejects_a_migration_that_breaks_old_and_new_pods(rate: float) -> None:
    results = [deploy(seed, 3, lambda at, _: rate * (at > 0))[0] for seed in range(200)]
    assert results.count("") <= 2


@pytest.mark.parametrize(
    ("per_second", "rate"), [(0.05, lambda *_: 0), (3, lambda _, is_new: not is_new)]
)
def test_neither_a_quiet_service_nor_a_fix_waits_for_the_canary(
    per_second: float, rate: Rate
) -> None:
    results = [deploy(seed, per_second, rate) for seed in range(100)]
    assert {step for step, _, _ in results} == {""}
    assert median(seconds for _, _, seconds in results) <= health.QUIET_SECONDS


def log_line(status: int, second: int = 90, **fields: object) -> str:
    at = (START + timedelta(seconds=second)).isoformat()
    entry = {"StartUTC": at, "DownstreamStatus": status, "Duration": 1, "ServiceAddr": "new:80"}
    return json.dumps(entry | fields)


def test_a_pod_is_blamed_neither_for_malformed_requests_nor_for_its_predecessor() -> None:
    """tests/honeydue/kubernetes/test_traefik.py gets such lines from the real Traefik."""
    broken_upload = log_line(502, RequestMethod="PUT", RequestContentSize=3)
    malformed = log_line(500, 90, **{"origin_Content-Type": "", "OriginContentSize": 21})
    own = log_line(500, RequestPath="/a?token=secret")
    log = "\n".join(["not a request", log_line(500, 0), *[broken_upload, malformed] * 10, own])
    pod = {"metadata": {"creationTimestamp": "2026-12-01T03:01:00Z"}, "status": {"podIP": "new"}}
    requests = health.served_by([pod], health.read_access_log(log))
    assert health.describe_traffic(Counts.of(requests)) == "1 error in 21 requests"
    assert health.failing_paths(requests) == [("/a", 1)]


def restarted(times: int, reason: str = "Error") -> dict[str, Any]:
    last = {"exitCode": 1, "reason": reason, "startedAt": "2026-12-01T02:58:00Z"}
    last["finishedAt"] = "2026-12-01T02:59:00Z"
    status = {"restartCount": times, "state": {"running": {}}, "lastState": {"terminated": last}}
    return {"status": {"containerStatuses": [status]}}


def test_restarts_count_from_the_start_of_the_observation() -> None:
    assert health.pod_failure(restarted(1), earlier_exits=1) == ""
    assert health.pod_failure(restarted(2), earlier_exits=1) == "exited with code 1"
    assert health.pod_failure(restarted(1, "OOMKilled")) == "was OOM-killed"
    assert health.pod_failure({"status": {"reason": "Evicted"}}) == "was evicted"


def test_a_pod_keeps_restarting_only_while_its_crashes_are_recent() -> None:
    assert health.keeps_restarting(restarted(3), START)
    assert not health.keeps_restarting(restarted(2), START)
    assert not health.keeps_restarting(restarted(130), START + timedelta(minutes=10))
