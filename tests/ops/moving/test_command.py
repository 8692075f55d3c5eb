"""`ops move`: the order of its steps, its refusals, and recovery from kills and lost clusters."""

from __future__ import annotations

import re
from typing import Any, Final

import pytest

from honeydue.errors import OpsError
from honeydue.moving import standby
from ops.moving import progress
from ops.release.apply import Outcome
from tests.ops.moving.two_clusters import ADMIN, APEX, OLD_ADDRESS, Killed, TwoClusters
from tests.support.fake_production import HOST, NODES, SERVER, FakeProduction

QUEUE: Final = "asynq:{default}:pending"


@pytest.fixture
def moved(prod: FakeProduction, monkeypatch: pytest.MonkeyPatch) -> TwoClusters:
    """Provide a finished move: the new cluster has the users and runs the worker."""
    both = TwoClusters(prod, monkeypatch)
    both.start_after_the_move()
    return both


def serving(prod: FakeProduction) -> list[Any]:
    return [record["content"] for record in prod.snapshot()["records"] if record["name"] == HOST]


def test_tasks_are_copied_only_while_no_worker_runs_and_no_other_change_is_applied(
    prod: FakeProduction, moved: TwoClusters
) -> None:
    prod.pulumi.steps = [("update", SERVER, "honeydue-1")]

    assert prod.ops("move --back --yes") == 0

    copy = "copy from new"
    assert moved.steps == [copy, copy, "stop new worker", copy, copy, "start old worker"]
    assert serving(prod) == [OLD_ADDRESS]
    assert [prod.setting(f"honeydue:move.{key}") for key in ("users", "worker")] == ["old", "old"]
    assert not prod.pulumi.updates


@pytest.mark.usefixtures("moved")
def test_the_state_is_updated_although_the_heartbeat_gets_other_hosts(prod: FakeProduction) -> None:
    prod.pulumi.steps = [("update", "kubernetes:apps/v1:Deployment", "heartbeat")]
    assert prod.ops("move --back --yes") == 0
    assert prod.pulumi.updates


def test_the_settings_start_no_worker_while_tasks_are_copied(
    prod: FakeProduction, moved: TwoClusters
) -> None:
    """After a kill, `pulumi up` would start the worker while a task is in both queues."""
    recorded: set[str] = set()

    def note_the_setting() -> None:
        if not moved.working:
            recorded.add(prod.setting("honeydue:move.worker"))

    moved.observe = note_the_setting
    assert prod.ops("move --back --yes") == 0
    assert recorded == {"none"}


def test_a_repeated_move_does_not_restore_sessions_that_have_ended(
    prod: FakeProduction, moved: TwoClusters
) -> None:
    assert prod.ops("move --yes") == 0

    assert moved.steps == ["stop new worker", "copy from old", "start new worker"], "only tasks"
    assert prod.in_dns() == NODES


def test_nothing_moves_without_consent_or_beside_another_command(
    prod: FakeProduction, moved: TwoClusters
) -> None:
    assert prod.refuses("move --back", ["n"])
    prod.hold_lock()
    assert prod.refuses("move --back --yes")
    assert moved.steps == []


def test_the_old_redis_data_is_not_abandoned_unasked(
    prod: FakeProduction, moved: TwoClusters
) -> None:
    moved.old.lose()
    assert prod.refuses("move --yes")
    assert prod.refuses("move --back --old-is-lost --yes")


def test_users_are_not_moved_to_a_cluster_that_cannot_serve_them(
    prod: FakeProduction, moved: TwoClusters
) -> None:
    moved.new.scale("api", 0)
    assert prod.refuses("move --yes")
    assert moved.steps == []


def refusal(clusters: TwoClusters, kubeconfig: str = "", **options: Any) -> OpsError:
    """Return the error of a move that must switch neither the traffic nor the worker."""
    before = clusters.serving, clusters.working
    with pytest.raises(OpsError) as refused:
        clusters.move(kubeconfig, **options)
    assert (clusters.serving, clusters.working) == before
    return refused.value


def test_users_are_not_moved_to_a_cluster_that_lacks_a_password(clusters: TwoClusters) -> None:
    clusters.old.statuses[ADMIN] = 401
    assert "200 instead of 401" in refusal(clusters).what


def test_a_move_needs_an_old_cluster_that_is_not_the_new_one(clusters: TwoClusters) -> None:
    for options in ({}, {"back": True}, {"old_is_lost": True}):
        assert "new.yaml" in refusal(clusters, "new.yaml", **options).what
    clusters.stack.settings.set(progress.MOVE, None)
    assert progress.MOVE in refusal(clusters).what


@pytest.mark.gate
def test_each_response_difference_blocks_the_move_until_it_is_accepted(
    clusters: TwoClusters,
) -> None:
    clusters.old.statuses[ADMIN] = 401
    clusters.old.statuses[APEX] = 301
    error = refusal(clusters)
    ids = error.fix.split()[-1].split(",")
    of_admin = re.findall(rf"(\w+) +{ADMIN}/", error.what)
    others = [id_ for id_ in ids if id_ not in of_admin]
    assert of_admin
    assert others

    remaining = refusal(clusters, accept=[",".join(others)])
    assert remaining.fix.split()[-1].split(",") == of_admin
    assert clusters.move(accept=of_admin) == Outcome.DONE
    assert clusters.serving == clusters.working == {"new"}


@pytest.mark.gate
def test_an_unreachable_old_cluster_is_abandoned_only_on_request(clusters: TwoClusters) -> None:
    clusters.old.lose()
    assert "--old-is-lost" in refusal(clusters).fix
    refusal(clusters, back=True, old_is_lost=True)
    assert clusters.move(old_is_lost=True) == Outcome.DONE
    assert clusters.serving == {"new"}
    assert clusters.new.runs_the_worker


@pytest.mark.gate
def test_moving_back_works_without_the_new_cluster_and_reports_its_lost_tasks(
    prod: FakeProduction, with_redis: TwoClusters
) -> None:
    with_redis.move()
    with_redis.new.lose()
    prod.pulumi.updates.clear()
    with pytest.raises(OpsError, match="tasks"):
        with_redis.move(back=True)
    assert with_redis.serving == {"old"}
    assert with_redis.old.runs_the_worker
    assert not prod.pulumi.updates


def require_safety(clusters: TwoClusters) -> None:
    assert len(clusters.serving) == 1
    assert len(clusters.working) <= 1, "tasks would run twice"


def require_finished(clusters: TwoClusters, side: str) -> None:
    assert clusters.serving == clusters.working == {side}
    move = progress.of(clusters.stack)
    assert move
    assert move.users == move.worker == side
    standby.check_progress(move, standby.progress(clusters.stack.connect()))


@pytest.mark.gate
def test_a_move_that_is_killed_at_any_step_is_resumed(clusters: TwoClusters) -> None:
    """Both directions take the same steps, so the kills alternate between them."""
    clusters.observe = lambda: require_safety(clusters)
    steps, back = 1, False
    while clusters.kill_a_move(after_steps=steps, back=back):
        target = "old" if back else "new"
        if clusters.serving != clusters.working:
            assert standby.command(target) in [finding.fix for finding in clusters.findings()]
        clusters.move(back=back)
        require_finished(clusters, target)
        steps, back = steps + 1, not back
    assert steps > 8


@pytest.mark.gate
def test_a_killed_move_can_be_reversed(clusters: TwoClusters) -> None:
    clusters.observe = lambda: require_safety(clusters)
    for steps, working in ((2, {"old"}), (5, set()), (8, {"new"})):
        assert clusters.kill_a_move(after_steps=steps, back=False)
        assert (clusters.serving, clusters.working) == ({"new"}, working)
        clusters.move(back=True)
        require_finished(clusters, "old")


@pytest.mark.gate
def test_no_worker_runs_while_a_killed_move_has_left_a_task_in_both_queues(
    with_redis: TwoClusters,
) -> None:
    old, new = with_redis.old.redis, with_redis.new.redis
    assert old
    assert new
    old.execute("LPUSH", QUEUE, "task")

    def queued() -> list[str]:
        return [redis.execute("LLEN", QUEUE) for redis in (old, new)]

    def kill_between_copying_and_deleting() -> None:
        if queued() == ["1", "1"]:
            raise Killed

    with_redis.observe = kill_between_copying_and_deleting
    assert with_redis.kill_a_move(after_steps=1000, back=False)
    assert with_redis.working == set()

    def require_a_single_copy() -> None:
        assert queued() != ["1", "1"] or not with_redis.working

    with_redis.observe = require_a_single_copy
    with_redis.move(back=True)
    require_finished(with_redis, "old")
    assert queued() == ["1", "0"]
