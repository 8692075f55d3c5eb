"""`ops move`, with fake clusters and real Redis servers."""

from __future__ import annotations

import json
import os
import re
import signal
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from itertools import count, cycle
from typing import Final
from urllib.parse import quote

import httpx2
import pytest
from werkzeug.wrappers import Response

from honeydue.config.operation import Repair
from honeydue.diagnostics import urls
from honeydue.errors import OpsError
from honeydue.local.local_files import local_folder
from honeydue.ops.frame import Outcome
from honeydue.release.drift.detection import Drift
from honeydue.release.history.switch import Switch
from honeydue.release.verification import streak
from rehearsal.home import REPOSITORY
from tests.honeydue.ops.moving.two_clusters import (
    ADMIN,
    APEX,
    LOG,
    TwoClusters,
    add_secret,
    mount,
    workload_spec,
)
from tests.support import releases, sample, sampling
from tests.support.fake_production import (
    CONFIG,
    DECLINED,
    HOST,
    LOCKED,
    SERVER,
    FakeProduction,
    deployed,
    kubeconfig,
)
from tests.support.fake_program import FakeProgram
from tests.support.fake_pulumi import secure
from tests.support.redis import PASSWORD, LocalRedis

QUEUE: Final = "asynq:{default}:pending"
TASK: Final = "asynq:{default}:t:3"
# Tasks are protobuf messages, so they can contain any byte.
WRITE: Final = """
local all = ''
for byte = 0, 255 do all = all .. string.char(byte) end
redis.call('HSET', KEYS[1], 'msg', all)
return redis.sha1hex(all)
"""
READ: Final = "return redis.sha1hex(redis.call('HGET', KEYS[1], 'msg'))"
DOWN: Final = "THE SITE IS DOWN"


def fill(redis: LocalRedis) -> None:
    redis.execute("EVAL", WRITE, "1", TASK)
    redis.execute("LPUSH", QUEUE, "1", "2")
    redis.execute("ZADD", "asynq:{default}:scheduled", "1900000000", "3")
    redis.execute("SADD", "asynq:queues", "default")
    redis.execute("SET", "session", "live", "EX", "900")


def content(redis: LocalRedis) -> list[str]:
    lines = (f"LRANGE {QUEUE} 0 -1", "ZSCORE asynq:{default}:scheduled 3", "GET session", "DBSIZE")
    found = [redis.execute(*line.split()) for line in lines]
    return [*found, redis.execute("EVAL", READ, "1", TASK)]


def require_finished(clusters: TwoClusters, name: str) -> None:
    assert clusters.serving == clusters.working == {name}
    assert (clusters.old.runs("api"), clusters.new.runs("api")) == (name == "old", name == "new")


def refuses(prod: FakeProduction, clusters: TwoClusters, command: str, cause: str) -> None:
    """The command must fail before it stops anything."""
    (name,) = clusters.serving
    prod.refuses(command, cause)
    assert clusters.working == {name}
    assert getattr(clusters, name).replicas("api")
    assert DOWN not in prod.output


def during_the_pause(clusters: TwoClusters, action: Callable[[], object]) -> None:
    def observe() -> None:
        if not clusters.working:
            action()

    clusters.observe = observe


def suggested(prod: FakeProduction, purpose: str) -> str:
    """Return the arguments of the `ops` command that the last output suggests for this purpose."""
    (command,) = re.findall(rf"{purpose}.*: .*?ops (move.*)", prod.output)
    return f"{command} --yes"


# Moving


def test_redis_follows_the_users_in_both_directions(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    old, new = clusters.old.redis, clusters.new.redis
    fill(old)
    old.execute("EVAL", "for n = 1, 12000 do redis.call('SET', n, n) end", "0")
    clusters.old.scale("api", 2)
    before = content(old)
    clusters.move()
    require_finished(clusters, "new")
    assert content(new) == before
    assert 800 < int(new.execute("TTL", "session")) <= 900
    assert re.search(r"Users were affected for \d", prod.output)
    assert "the database was not tested" in prod.output
    assert prod.output.endswith("of your old manifests would restart the old worker.\n")
    assert not clusters.new.objects["ingressroutes"]
    (logs,) = local_folder().glob("*-pods.log")
    assert "=== pod api-1" in logs.read_text()

    new.execute("DEL", "session")
    new.execute("RPOP", QUEUE)
    later = content(new)
    clusters.move()
    assert content(new) == later, "a repeated move copies nothing"
    assert "affected" not in prod.output

    clusters.move(back=True)
    require_finished(clusters, "old")
    assert (content(old), clusters.old.replicas("api")) == (later, 2)


def test_the_check_reads_no_value_and_the_copy_makes_a_nearly_full_redis_evict_nothing(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    old = clusters.old.redis
    old.execute("EVAL", "for n = 1, 800 do redis.call('SET', n, string.rep('x', 30000)) end", "0")
    old.execute("CONFIG", "SET", "maxmemory", "40mb", "maxmemory-policy", "allkeys-lru")
    prod.refuses("move", DECLINED, ["n"])
    assert "cmdstat_get" not in old.execute("INFO", "commandstats")
    clusters.move()
    assert old.execute("DBSIZE") == clusters.new.redis.execute("DBSIZE") == "800"
    peak = re.findall(r"used_memory_peak:(\d+)", old.execute("INFO", "memory"))
    assert int(peak[0]) < 40 * 2**20


def test_the_copy_makes_a_full_redis_evict_nothing_and_leaves_its_limit(
    clusters: TwoClusters,
) -> None:
    sides = clusters.old.redis, clusters.new.redis
    fill = "for n = 1, 800 do redis.call('SET', n, string.rep('x', 30000)) end"
    sides[0].execute("EVAL", fill, "0")
    used = re.findall(r"used_memory:(\d+)", sides[0].execute("INFO", "memory"))
    limit = str(int(used[0]) + 2**20)
    for redis in sides:
        redis.execute("CONFIG", "SET", "maxmemory", limit, "maxmemory-policy", "allkeys-lru")
    clusters.move()
    assert [redis.execute("DBSIZE") for redis in sides] == ["800", "800"]
    assert all(limit in redis.execute("CONFIG", "GET", "maxmemory") for redis in sides)


@pytest.mark.parametrize("name", ["old", "new"])
def test_a_redis_whose_limit_cannot_be_raised_is_refused_before_the_pause(
    prod: FakeProduction, clusters: TwoClusters, name: str
) -> None:
    redis = getattr(clusters, name).redis
    redis.execute("CONFIG", "SET", "maxmemory", "40mb")
    redis.execute("ACL", "SETUSER", "default", "-config")
    refuses(prod, clusters, "move --yes", "config|set")


@pytest.mark.gate
@pytest.mark.sampled
@pytest.mark.parametrize(
    ("back", "is_reversed"),
    [
        (False, False),
        (False, True),
        pytest.param(True, False, marks=sampling.only_in_a_sweep),
        pytest.param(True, True, marks=sampling.only_in_a_sweep),
    ],
)
def test_a_move_that_is_killed_at_any_step_is_resumed_or_reversed(
    clusters: TwoClusters, back: bool, is_reversed: bool
) -> None:
    """After each kill, a user queues a task if the site is up."""

    def only_the_cluster_with_the_users_works() -> None:
        assert clusters.working <= clusters.serving

    clusters.observe = only_the_cluster_with_the_users_works
    source, target = (clusters.new, clusters.old) if back else (clusters.old, clusters.new)
    queued = 0
    for steps in count():
        if clusters.serving != {source.name}:
            clusters.move(back=not back)
        was_killed = clusters.kill_a_move(after_steps=steps, back=back)
        only_the_cluster_with_the_users_works()
        side = source if clusters.serving == {source.name} else target
        if side.replicas("api"):
            queued += 1
            side.redis.execute("LPUSH", QUEUE, str(queued))
        side = source if is_reversed else target
        clusters.move(back=side is clusters.old)
        require_finished(clusters, side.name)
        assert side.redis.execute("LLEN", QUEUE) == str(queued)
        if not was_killed:
            break
    assert steps > 6


@pytest.mark.simulation
@pytest.mark.parametrize("name", ["redis-worker", "redistribute", "api-worker"])
def test_a_service_is_stopped_and_awaited_whatever_its_name_begins_with(
    prod: FakeProduction, clusters: TwoClusters, name: str
) -> None:
    def runs_only_with_the_users() -> None:
        assert {side.name for side in (old, new) if side.runs(name)} <= clusters.serving

    def never_beside_the_copy() -> None:
        runs_only_with_the_users()
        if new.redis.execute("GET", "task"):
            assert clusters.serving == {"new"} or not (old.runs(name) or new.runs(name))

    old, new = clusters.old, clusters.new
    prod.edit({f"honeydue:services.{name}": {"image": sample.FOREIGN, "replicas": 9}})
    old.add_deployment(name, replicas=9)
    new.add_deployment(name, replicas=9)  # It was started manually.
    old.redis.execute("SET", "task", "waiting")
    during_the_pause(clusters, never_beside_the_copy)
    clusters.move()
    assert (old.runs(name), new.replicas(name)) == (False, 9)
    assert old.runs("redis")


def test_only_the_pods_of_stopped_workloads_are_awaited(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    old = clusters.old
    old.add_pod("logs-1", old.add("daemonsets", "logs", spec=workload_spec("logs")))
    old.add_job("migrate", "Succeeded")
    cleanup = old.add_cron_job("cleanup")
    old.add_job("cleanup-1", "Failed", cleanup)
    running = old.add_job("cleanup-2", "Running", cleanup)

    assert prod.ops("move --yes --allow-danger") == Outcome.FAILED
    assert "still runs the pods cleanup-2\n" in prod.output
    running["status"]["phase"] = "Succeeded"
    assert prod.ops(suggested(prod, "to finish")) == 0
    require_finished(clusters, "new")


def test_scheduled_jobs_follow_the_users_but_the_backups_continue(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    prod.edit({"honeydue:services.cleanup": {"image": sample.FOREIGN, "schedule": "0 3 * * *"}})
    jobs = [side.add_cron_job("cleanup") for side in (clusters.old, clusters.new)]
    jobs[1]["spec"]["suspend"] = True
    jobs.append(clusters.new.add_cron_job("database-backup"))
    for back, day in ((False, "2027-01-04"), (True, "2027-01-11")):
        last_run = {"lastScheduleTime": f"{day}T03:00:00Z"}
        jobs[int(back)]["status"] = last_run
        clusters.move(back=back)
        assert [job["spec"].get("suspend", False) for job in jobs] == [not back, back, False]
        assert jobs[int(not back)]["status"] == last_run, "it would repeat that run"


def test_the_move_finishes_although_the_terminal_is_closed(clusters: TwoClusters) -> None:
    during_the_pause(clusters, lambda: os.kill(os.getpid(), signal.SIGHUP))
    handler = signal.signal(signal.SIGHUP, signal.default_int_handler)  # as `ops` sets it
    try:
        clusters.move()
    finally:
        signal.signal(signal.SIGHUP, handler)
    require_finished(clusters, "new")


# Recording the move


def test_a_move_records_itself_in_both_directions(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    for count_, back in enumerate((False, True), 1):
        clusters.move(back=back)
        assert [type(update.operation) for update in prod.pulumi.updates] == [Repair] * count_
        assert "ops repair" not in prod.output


@pytest.mark.simulation
@pytest.mark.parametrize(
    "obstacle", ["a danger", "a manual change", "an edited setting", "a failure"]
)
def test_a_move_that_cannot_record_itself_succeeds_and_prints_the_repair(
    prod: FakeProduction, clusters: TwoClusters, monkeypatch: pytest.MonkeyPatch, obstacle: str
) -> None:
    def fail() -> None:
        raise OpsError("Hetzner is down")

    if obstacle == "a danger":
        prod.pulumi.steps = [("replace", SERVER, "honeydue-1")]
    elif obstacle == "a manual change":
        deleted = Drift("NetworkPolicy", "", {"metadata": {"name": "from-api"}}, live={})
        monkeypatch.setattr("honeydue.release.drift.detection.compare", lambda *_: [deleted])
    elif obstacle == "an edited setting":
        prod.edit({"honeydue:protect": False})
    else:
        prod.pulumi.during_update = fail
    assert prod.ops("move --yes --allow-danger") == 0
    require_finished(clusters, "new")
    assert "the new cluster.\nTo record that in Pulumi's state: ops repair\n" in prod.output
    assert len(prod.pulumi.updates) == (obstacle == "a failure")


# Failures during the pause


@pytest.mark.parametrize("step", ["copy", "renaming", "Ctrl-C"])
@pytest.mark.parametrize(("purpose", "name"), [("to finish", "new"), ("to return", "old")])
def test_a_failure_in_the_pause_says_that_the_site_is_down_and_how_to_end_that(
    prod: FakeProduction, clusters: TwoClusters, step: str, purpose: str, name: str
) -> None:
    def fail() -> None:
        if step == "copy":
            clusters.new.redis.execute("ACL", "SETUSER", "default", "-eval")
        elif step == "renaming":
            prod.clouds.cloudflare.revoked.add(sample.CONFIG["cloudflareToken"])
        else:
            clusters.observe = lambda: None
            raise KeyboardInterrupt

    clusters.old.redis.execute("LPUSH", QUEUE, "task")
    during_the_pause(clusters, fail)
    assert prod.ops("move --yes") == (130 if step == "Ctrl-C" else Outcome.FAILED)
    assert DOWN in prod.output

    clusters.observe = lambda: None
    clusters.new.redis.execute("ACL", "SETUSER", "default", "+eval")
    prod.clouds.cloudflare.revoked.clear()
    clusters.now = clusters.now.replace(minute=59)  # The outage must end regardless.
    assert prod.ops(suggested(prod, purpose)) == 0
    require_finished(clusters, name)
    assert getattr(clusters, name).redis.execute("LLEN", QUEUE) == "1"


def test_a_redis_that_has_outgrown_the_target_since_the_check_is_not_copied(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    old, new = clusters.old.redis, clusters.new.redis
    new.execute("CONFIG", "SET", "maxmemory", "12mb", "maxmemory-policy", "allkeys-lru")
    fill = "for n = 1, 500 do redis.call('SET', n, string.rep('x', 30000)) end"
    clusters.observe = lambda: old.execute("EVAL", fill, "0")
    assert prod.ops("move --yes") == Outcome.FAILED
    assert "may use only 12 MiB" in prod.output

    clusters.observe = lambda: None
    assert prod.ops(suggested(prod, "to return")) == 0
    require_finished(clusters, "old")
    assert old.execute("DBSIZE") == "500"


@pytest.mark.parametrize(("back", "source"), [(False, "old"), (True, "new")])
def test_a_rerun_that_cannot_copy_redis_says_that_the_site_is_down_and_offers_to_return(
    prod: FakeProduction, clusters: TwoClusters, back: bool, source: str
) -> None:
    if back:
        clusters.move()
    redis = getattr(clusters, source).redis
    redis.execute("LPUSH", QUEUE, "task")
    assert clusters.kill_a_move(after_steps=4, back=back)
    redis.execute("ACL", "SETUSER", "default", "-eval")

    prod.refuses("move --yes --back" if back else "move --yes", DOWN)
    assert prod.ops(suggested(prod, "to return")) == 0
    require_finished(clusters, source)
    assert redis.execute("LLEN", QUEUE) == "1"


@pytest.mark.parametrize("back", [False, True])
def test_a_rerun_reports_the_whole_pause(
    prod: FakeProduction, clusters: TwoClusters, back: bool
) -> None:
    assert clusters.kill_a_move(after_steps=4, back=False)
    notes = clusters.old.objects["deployments"]["api"]["metadata"]["annotations"]
    notes["honeydue.com/stopped-by-the-move"] = (datetime.now(UTC) - timedelta(hours=3)).isoformat()
    clusters.move(back=back)
    assert "Users were affected for 3 h" in prod.output


@pytest.mark.simulation
def test_a_rerun_that_fails_its_test_says_that_the_site_is_still_down(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    assert clusters.kill_a_move(after_steps=4, back=False)
    clusters.new.statuses[HOST] = 503
    assert prod.ops("move --yes") != 0
    assert DOWN in prod.output
    assert prod.ops(suggested(prod, "to return")) == 0
    require_finished(clusters, "old")


@pytest.mark.simulation
@pytest.mark.parametrize("fault", ["users get errors", "the worker does not start"])
def test_a_failure_after_the_switch_offers_to_move_back(
    prod: FakeProduction, clusters: TwoClusters, fault: str
) -> None:
    if fault == "users get errors":
        during_the_pause(clusters, lambda: clusters.new.statuses.update({HOST: 503}))
    else:
        clusters.new.stuck.add("worker")
    assert prod.ops("move --yes") == Outcome.FAILED
    assert "the users are on the new cluster" in prod.output
    clusters.new.stuck.clear()
    assert prod.ops(suggested(prod, "to return")) == 0
    require_finished(clusters, "old")


@pytest.mark.simulation
def test_a_worker_that_crashes_is_explained_within_a_minute(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    clusters.new.crashing.add("worker")
    assert prod.ops("move --yes") == Outcome.FAILED
    assert LOG in prod.output
    assert prod.cluster.clock < 60
    assert prod.ops(suggested(prod, "to return")) == 0
    require_finished(clusters, "old")


# Refusals


def test_nothing_moves_without_consent_or_beside_another_command(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    prod.refuses("move", DECLINED, ["n"])
    prod.hold_lock()
    refuses(prod, clusters, "move --yes", LOCKED)
    assert prod.ops("move --yes --break-lock") == 0
    require_finished(clusters, "new")


def test_nothing_is_stopped_while_a_plain_pulumi_up_runs(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    plan = releases.Production(deployed("aaaaaaa")).plan(CONFIG | {"honeydue:release": "bbbbbbb"})
    prod.set_history(releases.started(plan, {}).history)
    refuses(prod, clusters, "move --yes", "revision 2")


def test_no_cluster_is_started_while_a_database_switch_is_unfinished(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    clusters.move()
    prod.stack.save_switch(Switch(restored="restored", revision=1))
    for options in ("", "--back", "--back --force"):
        refuses(prod, clusters, f"move --yes {options}", "ops database switch restored --to 1")

    clusters.new.lose()
    prod.refuses("move --back --force --yes", "DANGER: a database switch is unfinished")
    assert not clusters.old.runs("worker")
    assert prod.ops(suggested(prod, "to proceed anyway")) == 0
    assert (clusters.serving, clusters.old.runs("worker")) == ({"old"}, True)


@pytest.mark.simulation
def test_a_switch_of_4_1_also_keeps_a_move_from_starting(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    """That version kept an unfinished switch in a ConfigMap, and not in the history."""
    stored = json.loads(
        (REPOSITORY / "tests/support/stored/cluster/database-switch.json").read_text()
    )
    stored["metadata"]["creationTimestamp"] = datetime.now(UTC).isoformat()
    prod.cluster.others["configmaps/database-switch"] = stored
    refuses(prod, clusters, "move --yes", "finish it with version 5.1.0")


@pytest.mark.parametrize(("minute", "wait"), [(55, 6), (59, 2), (0, 1)])
def test_a_move_near_a_full_hour_is_refused_with_the_time_at_which_it_works(
    prod: FakeProduction, clusters: TwoClusters, minute: int, wait: int
) -> None:
    clusters.now = clusters.now.replace(minute=minute)
    later = clusters.now + timedelta(minutes=wait)
    refuses(prod, clusters, "move --yes", f"rerun the command at {later.astimezone():%H:%M}")
    clusters.now = later
    clusters.move()
    clusters.now = clusters.now.replace(minute=minute)
    clusters.move(back=True)


def test_the_pause_must_not_reach_the_full_hour_even_if_an_old_pod_stops_slowly(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    clusters.old.pod_spec("api")["terminationGracePeriodSeconds"] = 600
    for minute in (54, 45):
        clusters.now = clusters.now.replace(minute=minute)
        refuses(prod, clusters, "move --yes", "could include the full hour")
    clusters.now = clusters.now.replace(minute=44)
    clusters.move()


def test_the_hour_is_checked_again_after_the_prompt(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    def hesitate() -> None:
        clusters.now = clusters.now.replace(minute=58)

    assert prod.ops("move", typed=["y"], meanwhile=hesitate) == Outcome.UNCHANGED
    assert clusters.serving == clusters.working == {"old"}


def test_the_current_redis_is_not_overwritten_if_another_move_finishes_during_the_prompt(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    def move_in_another_terminal() -> None:
        clusters.move()
        clusters.new.redis.execute("LPUSH", QUEUE, "task")

    assert prod.ops("move", typed=["y"], meanwhile=move_in_another_terminal) == Outcome.UNCHANGED
    assert clusters.new.redis.execute("LLEN", QUEUE) == "1"
    require_finished(clusters, "new")


@pytest.mark.parametrize(("path", "status"), [("/", 503), ("/database", 503), ("/database", 429)])
def test_nothing_is_stopped_if_a_url_of_the_new_cluster_fails_or_cannot_be_checked(
    prod: FakeProduction, clusters: TwoClusters, path: str, status: int
) -> None:
    prod.edit({"honeydue:services.api.smokeTest": ["/database"]})
    clusters.new.paths[path] = status
    refuses(prod, clusters, "move --yes --force", "failed the smoke test")
    assert not clusters.new.objects["ingressroutes"]


def test_a_required_path_needs_a_streak_and_only_its_own_hosts_get_the_login(
    prod: FakeProduction, clusters: TwoClusters, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(urls, "TIMEOUT_SECONDS", 30)
    monkeypatch.setattr(streak, "REQUESTS_PER_SECOND", 1000)
    prod.edit({"honeydue:services.api.smokeTest": [{"path": "/me", "login": True}]})
    prod.edit({"honeydue:smokeTestHeader": secure("Authorization: Token walnut")})
    assert clusters.kill_a_move(after_steps=1, back=False)
    requests = clusters.old.requests + clusters.new.requests
    logins = [sent.host + sent.path for sent in requests if "Authorization" in sent.headers]
    assert set(logins) == {f"standby-{HOST}/me", f"standby.{APEX}/me"}
    assert len(logins) > streak.IN_A_ROW


@pytest.mark.parametrize(
    ("name", "line", "cause"),
    [
        ("old", "-n 12 SET a b", "db12"),
        ("old", "XADD stream * a b", "stream"),
        ("old", "CONFIG SET requirepass other", "NOAUTH"),
        ("new", "CONFIG SET requirepass other", "NOAUTH"),
        ("new", "CONFIG SET maxmemory 100kb", "honeydue:redis.memory"),
    ],
)
def test_a_redis_that_cannot_be_copied_is_left_behind_only_with_force(
    prod: FakeProduction, clusters: TwoClusters, name: str, line: str, cause: str
) -> None:
    getattr(clusters, name).redis.execute(*line.split())
    refuses(prod, clusters, "move --yes", cause)
    assert prod.ops("move --yes --force") == 0
    require_finished(clusters, "new")


@pytest.mark.parametrize("place", ["REDIS_URL", "REDIS_PASSWORD", "a file"])
def test_a_redis_without_a_password_variable_is_read_with_the_applications_password(
    prod: FakeProduction, clusters: TwoClusters, place: str
) -> None:
    old = clusters.old
    old.hide_the_redis_password()
    refuses(prod, clusters, "move --yes", "NOAUTH")
    if place == "REDIS_URL":
        old.set_variables("api", REDIS_URL=f"redis://:{quote(PASSWORD)}@redis:6379/0")
    elif place == "REDIS_PASSWORD":
        old.set_variables("api", REDIS_URL="redis://redis:6379", REDIS_PASSWORD=PASSWORD)
    else:
        add_secret(old, "all", REDIS_PASSWORD=f"{PASSWORD}\n")
        mount(old, {"secret": {"secretName": "all"}}, mountPath="/etc/secrets")
    old.redis.execute("LPUSH", QUEUE, "task")
    clusters.move()
    assert clusters.new.redis.execute("LLEN", QUEUE) == "1"
    assert not prod.plaintext(PASSWORD)


def test_a_move_needs_an_old_cluster_that_is_not_the_new_one(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    clusters.old.objects["deployments"], deployments = {}, clusters.old.objects["deployments"]
    prod.refuses("move --yes --force", "no Deployment in the namespace")
    clusters.old.objects["deployments"] = deployments
    clusters.kubeconfig.write_text(kubeconfig(["honeydue-1"]))
    for options in ("", "--back", "--force"):
        refuses(prod, clusters, f"move --yes {options}", "points to the new cluster")
    clusters.kubeconfig.unlink()
    refuses(prod, clusters, "move --yes", "honeydue:move.kubeconfig")
    prod.edit({"honeydue:move": None})
    refuses(prod, clusters, "move --yes", "honeydue:move is not set")


def test_a_retired_copy_of_the_old_cluster_is_restarted_and_nothing_is_moved(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    retired = clusters.retired
    retired.scale("api", 2)
    retired.scale("admin", 0)
    clusters.kubeconfig.write_text(kubeconfig(["old-8"]))
    clusters.old.redis.execute("LPUSH", QUEUE, "task")
    refuses(prod, clusters, "move --yes", f"the kubeconfig {clusters.kubeconfig.name}")
    assert [retired.replicas(name) for name in ("api", "admin", "worker")] == [2, 0, 1]
    assert clusters.new.redis.execute("DBSIZE") == "0"
    queries = [request.query_string for request in clusters.old.requests]
    assert len(set(queries)) == len(queries) > 3

    clusters.kubeconfig.write_text(kubeconfig(["old-9"]))
    clusters.move()
    clusters.kubeconfig.write_text(kubeconfig(["old-8"]))
    clusters.move()  # DNS is already switched.


def test_going_back_is_not_refused_although_the_site_is_still_served(
    clusters: TwoClusters, monkeypatch: pytest.MonkeyPatch
) -> None:
    clusters.move()
    monkeypatch.setattr(clusters.new, "serve", lambda _: Response())
    clusters.move(back=True)


def test_force_starts_no_second_worker_beside_a_cluster_whose_kubeconfig_has_expired(
    prod: FakeProduction, clusters: TwoClusters, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(clusters.old, "respond", lambda _: httpx2.Response(401, json={}))
    refuses(prod, clusters, "move --yes", "add --force")
    refuses(prod, clusters, "move --yes --force", "honeydue:move.kubeconfig")


def test_a_brief_failure_of_the_site_is_not_taken_for_its_stop(
    prod: FakeProduction, clusters: TwoClusters, monkeypatch: pytest.MonkeyPatch
) -> None:
    clusters.kubeconfig.write_text(kubeconfig(["old-8"]))
    statuses = cycle([502] * 3 + [200] * 12)
    monkeypatch.setattr(clusters.old, "serve", lambda _: Response(status=next(statuses)))
    refuses(prod, clusters, "move --yes", "is still served")


# Going back, and lost clusters


def test_a_mistake_that_would_block_a_deploy_does_not_block_going_back(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    clusters.move()
    prod.edit({"honeydue:environment.EMAIL_HOST": "smtp.example.com"})
    clusters.move(back=True)
    assert clusters.serving == clusters.working == {"old"}


@pytest.mark.simulation
@pytest.mark.parametrize("back", [False, True])
def test_a_lost_cluster_is_left_only_with_force_and_never_moved_to(
    prod: FakeProduction, clusters: TwoClusters, back: bool
) -> None:
    source, target = (clusters.new, clusters.old) if back else (clusters.old, clusters.new)
    away, there = ("--back", "") if back else ("", "--back")
    if back:
        clusters.move()
    source.lose()
    clusters.now = clusters.now.replace(minute=59)
    refuses(prod, clusters, f"move --yes {away}", "--force")
    assert prod.ops(f"move --yes --force {away}") == 0
    assert (clusters.serving, target.runs("worker")) == ({target.name}, True)
    rerun = suggested(prod, "stop its workers")

    prod.refuses(f"move --yes --force {there}", f"the {source.name} cluster cannot be used")
    source.is_up = True
    assert prod.ops(rerun) == 0
    require_finished(clusters, target.name)


@pytest.mark.simulation
@pytest.mark.parametrize("is_destroyed", [True, False], ids=["destroyed", "lost state"])
def test_going_back_needs_no_cluster_in_the_state(
    prod: FakeProduction, clusters: TwoClusters, is_destroyed: bool
) -> None:
    clusters.move()
    prod.pulumi.resources.clear()
    if is_destroyed:
        with prod.clouds.cloudflare.store.transaction() as state:
            records = state["records"]
            for id_ in [id_ for id_ in records if str(records[id_]["comment"]).endswith("prod")]:
                del records[id_]
    prod.refuses("move --back --yes", "add --force")
    prod.refuses("move --force --yes", "has no cluster")
    prod.refuses("move --back --force", DECLINED, ["n"])
    assert "power off any remaining new servers" in prod.output
    assert prod.ops("move --back --force --yes") == 0
    assert (clusters.serving, clusters.old.runs("worker")) == ({"old"}, True)


def test_force_does_not_wait_for_the_pod_of_a_dead_node(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    clusters.move()
    clusters.new.stuck.add("api")
    clusters.new.redis.execute("LPUSH", QUEUE, "task")
    assert prod.ops("move --yes --back --force") == 0
    assert "warning: the new cluster still runs the pods api-0" in prod.output
    assert clusters.serving == clusters.working == {"old"}
    assert clusters.old.redis.execute("LLEN", QUEUE) == "1"


@pytest.mark.simulation
def test_the_new_cluster_keeps_serving_while_the_old_pods_cannot_start(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    clusters.move()
    clusters.old.stuck.add("api")
    assert prod.ops("move --yes --back") == Outcome.FAILED
    assert "the old cluster cannot start api" in prod.output
    assert clusters.serving == clusters.working == {"new"}
    assert clusters.new.replicas("api")


def test_going_back_starts_a_worker_that_was_stopped_manually(clusters: TwoClusters) -> None:
    clusters.old.scale("worker", 0)
    clusters.move()
    clusters.move(back=True)
    require_finished(clusters, "old")


def test_going_back_warns_of_the_old_code_and_secrets_but_needs_no_approval(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    clusters.move()
    clusters.old.set_variables("api", SECRET_KEY="apple", POSTGRES_DB="honeydue", DEBUG="false")
    clusters.new.set_variables("api", SECRET_KEY="banana", POSTGRES_DB="restored", DEBUG="false")
    clusters.new.add_deployment("web")
    prod.refuses("move --back", DECLINED, ["n"])
    assert "still has the old code and secrets" in prod.output
    assert "different variables: POSTGRES_DB, SECRET_KEY\n" in prod.output
    clusters.move(back=True)


def test_status_says_which_cluster_has_the_users(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    prod.ops("status")
    assert "the old cluster has the users" in prod.output
    assert "unknown record" not in prod.output
    clusters.move()
    prod.ops("status")
    assert "this cluster has the users" in prod.output


@pytest.mark.simulation
@pytest.mark.parametrize("back", [False, True])
def test_status_reports_a_worker_that_has_not_followed_the_users(
    prod: FakeProduction, clusters: TwoClusters, back: bool
) -> None:
    def fixes() -> list[str]:
        found = [finding for finding in prod.findings() if finding["about"] == "the move"]
        return [finding["fix"] for finding in found if finding["critical"]]

    FakeProgram(prod).up({})
    assert fixes() == []
    clusters.move()
    if back:
        clusters.new.lose()
        assert prod.ops("move --yes --back --force") == 0
        clusters.new.is_up = True
    else:
        clusters.new.scale("worker", 0)  # The move was killed just after it had switched DNS.

    (fix,) = fixes()

    assert prod.ops(f"{fix.removeprefix('ops ')} --yes") == 0
    require_finished(clusters, "old" if back else "new")
    assert fixes() == []


@pytest.mark.simulation
@pytest.mark.parametrize("back", [False, True])
@pytest.mark.parametrize("name", ["old", "new"])
def test_status_after_a_kill_in_the_pause_says_that_the_site_is_down_and_offers_both_directions(
    prod: FakeProduction, clusters: TwoClusters, back: bool, name: str
) -> None:
    prod.deploy("bbbbbbb", "aaaaaaa")
    if back:
        clusters.move()
    assert clusters.kill_a_move(after_steps=6 if back else 4, back=back)
    assert prod.ops("status") == 1
    assert "the move: the site is down" in prod.output
    assert "ops repair" not in prod.output
    assert "ops releases" not in prod.output
    assert prod.ops(suggested(prod, f"from the {name} cluster")) == 0
    require_finished(clusters, name)


@pytest.mark.simulation
@pytest.mark.parametrize("has_a_wildcard", [False, True])
def test_a_host_that_the_old_cluster_never_had_is_required_only_in_the_new_one(
    prod: FakeProduction, clusters: TwoClusters, has_a_wildcard: bool
) -> None:
    def failing() -> set[str]:
        found = [finding["about"] for finding in prod.findings() if finding["critical"]]
        return {about for about in found if about == "the move" or about.startswith("https")}

    app = clusters.add_a_new_host("app")
    if has_a_wildcard:
        clusters.add_a_wildcard()
    FakeProgram(prod).up({})
    assert failing() == set()
    clusters.move()
    clusters.new.statuses[app] = 404
    assert f"https://{app}/" in failing()
    clusters.move(back=True)
    assert failing() == set()
    clusters.old.statuses[app if has_a_wildcard else ADMIN] = 503
    assert "the move" in failing()
