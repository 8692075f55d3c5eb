"""`ops move`: the order of its steps, its refusals, and recovery from kills and lost clusters."""

from __future__ import annotations

import json
import re
import time
from typing import Any, Final
from unittest import mock

import httpx2
import pytest
from werkzeug import Response

from honeydue.config import changes
from honeydue.diagnostics import urls
from honeydue.errors import OpsError
from honeydue.moving import move_state
from honeydue.release.verification import streak
from ops.moving import command, progress
from ops.release.apply import Outcome
from tests.ops.moving.two_clusters import ADMIN, APEX, OLD_ADDRESS, Killed, TwoClusters
from tests.support import releases
from tests.support.fake_production import (
    CONFIG,
    DECLINED,
    HOST,
    LOCKED,
    NODES,
    SERVER,
    FakeProduction,
)
from tests.support.fake_pulumi import secure
from tests.support.redis import LocalRedis

QUEUE: Final = "asynq:{default}:pending"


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


def test_nothing_moves_without_consent_and_no_worker_moves_beside_another_command(
    prod: FakeProduction, moved: TwoClusters
) -> None:
    prod.refuses("move --back", DECLINED, ["n"])
    prod.hold_lock()
    prod.refuses("move --yes", LOCKED)
    assert moved.steps == []
    assert prod.ops("move --back --yes") == Outcome.FAILED
    assert (moved.serving, moved.working) == ({"old"}, {"new"})


def test_break_lock_lets_the_workers_move(prod: FakeProduction, moved: TwoClusters) -> None:
    prod.hold_lock()
    assert prod.ops("move --back --yes --break-lock") == 0
    assert moved.working == {"old"}


def test_the_old_redis_data_is_not_abandoned_unasked(
    prod: FakeProduction, moved: TwoClusters
) -> None:
    moved.old.lose()
    prod.refuses("move --yes", "--old-is-lost")
    prod.refuses("move --back", DECLINED, ["n"])
    assert f"old-{HOST}: 522" in prod.output


def test_users_are_not_moved_to_a_cluster_that_cannot_serve_them(
    prod: FakeProduction, moved: TwoClusters
) -> None:
    moved.new.scale("api", 0)
    prod.refuses("move --yes", "api has 0 of 0 pods ready")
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


def require(prod: FakeProduction, *paths: object) -> None:
    prod.edit({"honeydue:services.api.smokeTest": list(paths)})


def suggested(prod: FakeProduction, flag: str) -> str:
    """Return the arguments of the first `ops move` with this flag in the last output."""
    return str(re.findall(rf"ops (move .*{flag}.*)", prod.output)[0])


@pytest.mark.parametrize(("status", "flags"), [(503, ""), (429, ""), (503, "--old-is-lost")])
def test_a_required_path_that_fails_or_cannot_be_checked_needs_to_be_accepted(
    prod: FakeProduction, clusters: TwoClusters, status: int, flags: str
) -> None:
    require(prod, "/database")
    clusters.new.paths["/database"] = status
    if flags:
        clusters.old.lose()
    prod.refuses(f"move --yes {flags}", f"{HOST}/database")
    assert "--back" not in prod.output
    prod.ops(f"{suggested(prod, '--accept')} --yes")
    assert clusters.serving == {"new"}


def test_a_required_path_needs_a_streak_and_only_its_own_hosts_get_the_login(
    prod: FakeProduction, clusters: TwoClusters, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(urls, "TIMEOUT_SECONDS", 30)
    monkeypatch.setattr(streak, "REQUESTS_PER_SECOND", 1000)
    require(prod, {"path": "/me", "login": True})
    prod.edit({"honeydue:smokeTestHeader": secure("Authorization: Token walnut")})
    prod.refuses("move", DECLINED, ["n"])
    requests = clusters.old.requests + clusters.new.requests
    logins = [r.host + r.path for r in requests if "Authorization" in r.headers]
    assert set(logins) == {f"standby-{HOST}/me", f"standby.{APEX}/me"}
    assert len(logins) > streak.IN_A_ROW


def test_a_move_whose_users_get_errors_offers_to_move_back(
    prod: FakeProduction, moved: TwoClusters
) -> None:
    moved.new.statuses[HOST] = 503
    assert prod.ops("move --yes") == Outcome.FAILED
    assert prod.ops(f"{suggested(prod, '--back')} --yes") == 0
    require_finished(moved, "old")


def status_of(prod: FakeProduction) -> tuple[set[str], list[str]]:
    """Return the clusters that the URLs' results came from, and the fixes."""
    prod.ops("status --json")
    status = json.loads(prod.output[prod.output.index("{") :])
    return {url["cluster"] for url in status["urls"]}, [f["fix"] for f in status["findings"]]


@pytest.mark.parametrize("is_lost", [False, True])
def test_status_offers_to_move_back_while_users_get_errors_and_the_old_cluster_exists(
    prod: FakeProduction, moved: TwoClusters, is_lost: bool
) -> None:
    moved.new.has_api = False
    assert "ops move --back" not in status_of(prod)[1]
    moved.new.statuses[HOST] = 503
    if is_lost:
        prod.lose(*NODES)
        moved.new.lose()
    origins, fixes = status_of(prod)
    assert origins == {"new"}
    assert "ops move --back" in fixes
    with prod.clouds.cloudflare.store.transaction() as state:
        state["records"] = {
            i: r for i, r in state["records"].items() if r["content"] != OLD_ADDRESS
        }
    assert "ops move --back" not in status_of(prod)[1]


def test_status_attributes_a_failure_before_the_move_to_the_old_cluster(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    clusters.new.has_api = False
    clusters.old.statuses[HOST] = 503
    origins, fixes = status_of(prod)
    assert origins == {"old"}
    assert any(fix.endswith("ops move") for fix in fixes)
    assert "ops move --back" not in fixes


def test_moving_back_at_minute_59_switches_the_users_before_any_sleep(
    moved: TwoClusters, monkeypatch: pytest.MonkeyPatch
) -> None:
    while_asleep: set[str] = set()
    monkeypatch.setattr(command, "QUIET_MINUTES", range(1, 55))
    monkeypatch.setattr(command, "datetime", mock.Mock(now=lambda _: mock.Mock(minute=59)))
    monkeypatch.setattr(
        command, "time", mock.Mock(sleep=lambda _: while_asleep.update(moved.serving))
    )
    moved.move(back=True)
    assert while_asleep == {"old"}


def test_moving_back_does_not_wait_for_clusters_that_hang(
    prod: FakeProduction, moved: TwoClusters, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(command, "PATIENCE_SECONDS", 0.1)
    respond = prod.network.kubernetes

    def hang_until_the_switch(request: httpx2.Request) -> httpx2.Response:
        deadline = time.monotonic() + 30
        while moved.serving != {"old"}:
            assert time.monotonic() < deadline
            time.sleep(0.05)
        return respond(request)

    prod.network.kubernetes = hang_until_the_switch
    assert prod.ops("move --back --yes") == 0
    require_finished(moved, "old")


def test_users_move_back_without_the_old_api_server_and_a_rerun_moves_the_workers(
    prod: FakeProduction, moved: TwoClusters
) -> None:
    moved.old.has_api = False
    assert prod.ops("move --back --yes") == Outcome.FAILED
    assert (moved.serving, moved.working) == ({"old"}, {"new"})
    assert re.search("users .* old .* workers .* new", prod.output)
    to_finish, to_return = prod.output.split("To return to the new cluster")
    assert all("--back" in line for line in re.findall("ops move.*", to_finish))
    assert "--old-is-lost" in to_return
    moved.old.has_api = True
    assert prod.ops(f"{suggested(prod, '--back')} --yes") == 0
    require_finished(moved, "old")


def test_the_new_workers_keep_running_while_the_old_pods_cannot(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    clusters.move()
    for name, pod in clusters.old.objects["pods"].items():
        if "api" in name:
            pod["status"]["conditions"][0]["status"] = "False"
    clusters.kubeconfig.rename(clusters.kubeconfig.with_name("other.yaml"))
    assert prod.ops("move other.yaml --back --yes") == Outcome.FAILED
    assert (clusters.serving, clusters.working) == ({"old"}, {"new"})
    assert "no ready pod" in prod.output
    assert "To return to the new cluster: ops move other.yaml" in prod.output


@pytest.mark.usefixtures("moved")
def test_moving_back_warns_of_later_migrations_and_changed_secrets(prod: FakeProduction) -> None:
    first = changes.applied(CONFIG, {"honeydue:services.api.preDeploy": ["migrate"]})
    second = changes.applied(
        first, {"honeydue:release": "bbbbbbb", "honeydue:secrets.STRIPE_KEY": "walnut"}
    )
    production = releases.Production()
    for config, expected in ((first, []), (second, ["revision 2", "secrets.STRIPE_KEY"])):
        production = production.run(production.plan(config))
        prod.set_history(production.history)
        prod.refuses("move --back", DECLINED, ["n"])
        assert re.findall(r"revision \d|secrets\.\w+", prod.output) == expected


def both_redis(clusters: TwoClusters) -> tuple[LocalRedis, LocalRedis]:
    assert clusters.old.redis
    assert clusters.new.redis
    return clusters.old.redis, clusters.new.redis


def test_the_redis_that_had_the_users_wins_in_both_directions(with_redis: TwoClusters) -> None:
    old, new = both_redis(with_redis)
    for source, target in ((old, new), (new, old)):
        target.execute("MSET", "changed", "stale", "ended", "stale")
        target.execute("HSET", f"asynq:{{default}}:t:{target.port}", "state", "pending")
        source.execute("SET", "changed", "current")
        with_redis.move(back=target is old)
        assert (target.execute("GET", "changed"), target.execute("GET", "ended")) == ("current", "")
    assert len(old.execute("KEYS", "asynq:{default}:t:*").split()) == 2


@pytest.mark.parametrize("back", [False, True])
def test_no_session_is_deleted_after_a_killed_move(with_redis: TwoClusters, back: bool) -> None:
    """Both clusters have users until DNS has propagated."""

    def kill_after_the_switch() -> None:
        if with_redis.serving == {"new"}:
            raise Killed

    with_redis.observe = kill_after_the_switch
    assert with_redis.kill_a_move(after_steps=1000, back=False)
    with_redis.observe = lambda: None
    old, new = both_redis(with_redis)
    target = old if back else new
    target.execute("SET", "session", "live")
    with_redis.move(back=back)
    assert target.execute("GET", "session") == "live"


def test_an_old_redis_with_users_of_another_host_keeps_its_keys(with_redis: TwoClusters) -> None:
    with_redis.move()
    with_redis.old.add_ingress("identity", f"login.{APEX}")
    old, _ = both_redis(with_redis)
    old.execute("SET", "session", "live")
    with_redis.move(back=True)
    assert old.execute("GET", "session") == "live"


def test_users_move_back_although_redis_fails(
    prod: FakeProduction, with_redis: TwoClusters
) -> None:
    old, new = both_redis(with_redis)
    old.execute("SET", "session", "live")
    with_redis.move()
    new.execute("ACL", "SETUSER", "default", "-info")
    assert prod.ops("move --back --yes") == Outcome.FAILED
    assert with_redis.serving == {"old"}
    assert old.execute("GET", "session") == "live"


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
    move_state.check_progress(move, move_state.progress(clusters.stack.connect()))


@pytest.mark.gate
def test_a_move_that_is_killed_at_any_step_is_resumed(clusters: TwoClusters) -> None:
    """Both directions take the same steps, so the kills alternate between them."""
    clusters.observe = lambda: require_safety(clusters)
    steps, back = 1, False
    while clusters.kill_a_move(after_steps=steps, back=back):
        target = "old" if back else "new"
        if clusters.serving != clusters.working:
            assert move_state.command(target) in [finding.fix for finding in clusters.findings()]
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


def test_a_move_from_a_lost_cluster_succeeds_and_says_what_stayed_there(
    prod: FakeProduction, moved: TwoClusters
) -> None:
    assert prod.ops("move --back --yes") == 0
    replies = {"unmoved.myhoneydue.com/": [200, []]}
    progress = prod.cluster.others[f"configmaps/{move_state.PROGRESS}"]
    progress["data"]["replies"] = json.dumps(replies)
    prod.network.apps["unmoved.myhoneydue.com"] = Response(status=522)
    moved.old.lose()
    assert prod.ops("move --old-is-lost --yes") == 0
    assert "tasks stayed in the old Redis" in prod.output
