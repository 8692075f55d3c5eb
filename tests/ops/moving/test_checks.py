"""What `ops status` reports about the two clusters of a move."""

from __future__ import annotations

import pytest

from honeydue.diagnostics.diagnosis import Finding
from ops.moving import progress
from ops.status.checks import CLUSTER_CHECKS
from ops.status.snapshot import Snapshot
from tests.ops.moving.two_clusters import TwoClusters
from tests.support.fake_production import HOST, FakeProduction

pytestmark = pytest.mark.gate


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


def test_a_clone_from_before_the_move_is_told_to_pull(clusters: TwoClusters) -> None:
    outdated = clusters.stack.settings.file.read_text()
    clusters.move()
    clusters.stack.settings.file.write_text(outdated)
    (finding,) = clusters.findings()
    assert finding.about == progress.MOVE
    assert "git pull" in finding.fix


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
