"""A verified deploy does not restart a singleton across the full hour."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Final

import pytest

from honeydue.config.operation import NO_VERIFY, Deploy, Operation, Rebuild
from honeydue.config.overrides import REHEARSAL_MINUTE
from honeydue.release.run import full_hour
from tests.support import sample
from tests.support.fake_rollout import FakeRollout
from tests.support.program import cluster_with, rerun, run
from tests.support.sample import GONE, both, config, with_service

MIDNIGHT: Final = 1_798_761_600
NEW_WORKER: Final = with_service("worker", cpu="150m")
RENAMED: Final = both(
    with_service("jobs", **sample.SERVICES["worker"]), config("services.worker", GONE)
)


@pytest.mark.parametrize(
    ("second", "wait"), [(-61, 0), (-60, 65), (-0.5, 5.5), (2, 3), (5, 0), (6, 0), (1800, 0)]
)
def test_the_wait_covers_the_last_minute_of_the_hour(
    monkeypatch: pytest.MonkeyPatch, second: float, wait: float
) -> None:
    monkeypatch.delenv(REHEARSAL_MINUTE)
    monkeypatch.setattr(full_hour, "time", SimpleNamespace(time=lambda: MIDNIGHT + second))
    assert full_hour.seconds_to_wait() == wait


def test_no_other_test_sees_the_real_minute(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(full_hour, "time", SimpleNamespace(time=lambda: MIDNIGHT - 30))
    assert full_hour.seconds_to_wait() == 0


def deploy_at_minute_59(
    monkeypatch: pytest.MonkeyPatch,
    cluster: FakeRollout,
    change: sample.Change,
    operation: Operation | None = None,
) -> list[str]:
    """Return the lines about the full hour."""
    shown: list[str] = []
    monkeypatch.setenv(REHEARSAL_MINUTE, "59")
    monkeypatch.setattr("pulumi.log.info", lambda line, **_: shown.append(line))
    rerun(monkeypatch, change, state=run(), operation=operation, cluster=cluster)
    return [line for line in shown if "full hour" in line]


@pytest.mark.usefixtures("vendors")
@pytest.mark.parametrize(("change", "stop"), [(NEW_WORKER, "rolling out"), (RENAMED, "stopped")])
def test_a_deploy_stops_the_worker_only_after_the_hour_and_says_so(
    monkeypatch: pytest.MonkeyPatch, change: sample.Change, stop: str
) -> None:
    cluster, stopped_at = cluster_with(run()), []
    cluster.when[f"worker is {stop}"] = lambda: stopped_at.append(cluster.clock)
    (line,) = deploy_at_minute_59(monkeypatch, cluster, change)
    assert ": waiting 65 s, until just after the full hour" in line
    assert stopped_at == [65]


@pytest.mark.usefixtures("vendors")
@pytest.mark.parametrize(
    ("change", "operation"),
    [
        (NEW_WORKER, Deploy(skipped=[NO_VERIFY])),
        (NEW_WORKER, Rebuild(from_file=True)),
        (with_service("worker", replicas=0), Deploy()),
        (with_service("admin", replicas=1), Deploy()),
    ],
)
def test_a_run_in_a_hurry_or_without_a_restart_never_waits(
    monkeypatch: pytest.MonkeyPatch, change: sample.Change, operation: Operation
) -> None:
    assert not deploy_at_minute_59(monkeypatch, cluster_with(run()), change, operation)


@pytest.mark.usefixtures("vendors")
def test_the_fix_for_a_crashing_worker_does_not_wait(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = cluster_with(run())
    cluster.deployments["worker"].make_new_pods("crashes")
    assert not deploy_at_minute_59(monkeypatch, cluster, NEW_WORKER)
