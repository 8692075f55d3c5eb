"""What `ops status` reports about the two clusters of a move."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final, NamedTuple

import pytest

from honeydue.diagnostics.diagnosis import Finding
from ops.moving import progress
from ops.moving.json_cluster import JsonCluster
from ops.status.checks import CLUSTER_CHECKS
from ops.status.snapshot import Snapshot
from tests.ops.moving.two_clusters import TwoClusters
from tests.support.fake_production import HOST, FakeProduction
from tests.support.fake_program import FakeProgram

Fault = Callable[[TwoClusters], object]


class Row(NamedTuple):
    title: str
    is_critical: bool
    fix: str
    """A regular expression."""
    fault: Fault


def records(users: str, worker: str) -> Fault:
    """The stack file says that these clusters have the users and the worker."""
    return lambda both: progress.write(both.stack, None, users, worker, "{}")


def lost_before_the_move(both: TwoClusters) -> None:
    records("old", "old")(both)
    both.old.lose()


def outdated_stack_file(both: TwoClusters) -> None:
    progress.write(both.stack, JsonCluster(both.stack.connect()), "old", "old", "{}")
    records("new", "new")(both)


FINDINGS: Final = [
    Row("`move`: unfinished", True, "^ops move --back$", records("old", "none")),
    Row("honeydue:move: not up to date", False, "git pull", outdated_stack_file),
    Row("the old cluster: unreachable", True, "finish the move", lost_before_the_move),
    Row("the old cluster: unreachable", False, "finish the move", lambda both: both.old.lose()),
    Row(
        "worker: runs in the old cluster",
        True,
        "^ops move$",
        lambda both: both.old.scale("worker", 1),
    ),
    Row(
        "worker: does not run in the new cluster",
        True,
        "^ops move$",
        lambda both: both.new.scale("worker", 0),
    ),
    Row("worker: runs in the new cluster", True, "^ops move --back$", records("old", "old")),
    Row("the old queue: has tasks", True, "^ops move$", lambda both: both.queue_tasks(2)),
    Row(
        "the new cluster: users are affected",
        True,
        "^ops move --back$",
        lambda both: both.new.statuses.update({HOST: 503}),
    ),
]


@pytest.mark.parametrize("row", FINDINGS, ids=lambda row: row.title)
def test_status_reports(prod: FakeProduction, moved: TwoClusters, row: Row) -> None:
    FakeProgram(prod).up({})  # Status looks for the workers of the deployed release.
    assert moved.findings() == []
    row.fault(moved)
    findings = {f"{found['about']}: {found['symptom']}": found for found in prod.findings()}
    assert findings[row.title]["critical"] == row.is_critical
    assert re.search(row.fix, findings[row.title]["fix"])


@pytest.mark.gate
def test_a_worker_or_a_task_in_the_idle_cluster_is_reported_until_the_next_move(
    with_redis: TwoClusters,
) -> None:
    with_redis.move()
    assert with_redis.old.redis
    with_redis.old.scale("worker", 1)
    with_redis.old.redis.execute("HSET", "asynq:{default}:t:1", "state", "pending")
    reported = [(finding.critical, finding.fix) for finding in with_redis.findings()]
    assert reported == [(True, "ops move")] * 2
    with_redis.move()
    assert with_redis.findings() == []


@pytest.mark.parametrize(("users", "is_critical"), [("old", True), ("new", False)])
def test_an_unreachable_old_cluster_is_critical_only_while_it_has_the_traffic(
    clusters: TwoClusters, users: str, is_critical: bool
) -> None:
    progress.write(clusters.stack, None, users, users, "{}")
    clusters.new.scale("worker", int(users == "new"))
    clusters.old.lose()
    (finding,) = clusters.findings()
    assert (finding.unknown, finding.critical) == (True, is_critical)


def test_an_unfinished_move_is_reported_with_the_command_that_resumes_it(
    clusters: TwoClusters,
) -> None:
    progress.write(clusters.stack, None, "old", "none", "{}")
    (finding,) = clusters.findings()
    assert (finding.critical, finding.fix) == (True, "ops move --back")


@pytest.mark.gate
def test_a_clone_from_before_the_move_is_told_to_pull(clusters: TwoClusters) -> None:
    outdated = clusters.stack.settings.file.read_text()
    clusters.move()
    clusters.stack.settings.file.write_text(outdated)
    (finding,) = clusters.findings()
    assert finding.about == progress.MOVE
    assert "git pull" in finding.fix


@pytest.mark.gate
def test_an_unmanaged_record_is_the_old_clusters_only_until_its_host_has_moved(
    clusters: TwoClusters, prod: FakeProduction
) -> None:
    def reported() -> list[str]:
        snapshot = Snapshot(prod.stack, state=prod.stack.backend.state())
        lines = CLUSTER_CHECKS["DNS"](snapshot, prod.cluster)
        details = [line.message for line in lines if isinstance(line, Finding)]
        return [detail.split()[-1] for detail in details if detail]

    clusters.move()
    assert prod.ops("move --back --yes") == 0
    assert reported() == []
    clusters.move()
    prod.clouds.add_record(HOST, "192.0.2.66", "")
    assert reported() == ["192.0.2.66"]
