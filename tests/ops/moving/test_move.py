"""The parts of `ops move`. test_command.py tests the whole command."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from cloudflare.types.dns.record_response import ARecord
from werkzeug.test import Client

from honeydue.clients import cloudflare
from honeydue.errors import OpsError
from honeydue.moving import records
from ops.moving import behaviour, command, routes
from ops.moving.behaviour import Reply
from ops.moving.egress import named_ports
from ops.moving.redis import RedisCopy, RedisServer
from ops.setup.plaintext import is_harmless
from rehearsal.clouds.cloudflare import FakeCloudflare
from rehearsal.clouds.http import Listener
from rehearsal.traffic.edge import find
from tests.support import sample
from tests.support.redis import PASSWORD, LocalRedis

OLD, NEW = "192.0.2.1", "192.0.2.9"
ZONE = "0123456789abcdef0123456789abcdef"
TASK = "asynq:{default}:t:3"
# Tasks are protobuf messages, so they can contain any byte.
WRITE = """
local all = ''
for byte = 0, 255 do all = all .. string.char(byte) end
redis.call('HSET', KEYS[1], 'msg', all)
return redis.sha1hex(all)
"""
READ = "return redis.sha1hex(redis.call('HGET', KEYS[1], 'msg'))"
SETTINGS = sample.settings()
DNS, HOSTS = SETTINGS.dns, SETTINGS.hosts

Pair = tuple[LocalRedis, LocalRedis]


def server(redis: LocalRedis, password: str = PASSWORD) -> RedisServer:
    """Wrap a local Redis as if it ran in a pod."""

    def run(*words: str, stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
        path = {"PATH": f"{redis.folder}:{os.environ['PATH']}"}
        return subprocess.run(words, env=path, input=stdin, capture_output=True, check=False)

    return RedisServer(mock.Mock(run=run), [("", "stale"), ("default", password)], int(redis.port))


@pytest.fixture
def pair(tmp_path: Path) -> Iterator[Pair]:
    with LocalRedis(tmp_path / "old") as old, LocalRedis(tmp_path / "new") as new:
        yield old, new


def test_asynq_tasks_are_moved_exactly_once_despite_interruptions(pair: Pair) -> None:
    old, new = pair
    message = old.execute("EVAL", WRITE, "1", TASK)
    old.execute("LPUSH", "asynq:{default}:pending", "1", "2")
    old.execute("ZADD", "asynq:{default}:scheduled", "1900000000", "3")
    old.execute("ZADD", "asynq:{low}:retry", "1900000001", "4")
    old.execute("SET", "asynq:{default}:unique:mail:", "3", "EX", "1000")
    new.execute("LPUSH", "asynq:{default}:pending", "5")
    source, target = server(old), server(new)
    assert source.waiting_tasks() == 1
    target.run("queue", "import", 0, source.run("queue", "export", 0))  # an interrupted move
    RedisCopy(source, target).move_tasks()
    assert new.execute("LRANGE", "asynq:{default}:pending", "0", "-1").split() == ["5", "2", "1"]
    assert new.execute("ZSCORE", "asynq:{default}:scheduled", "3") == "1900000000"
    assert new.execute("EVAL", READ, "1", TASK) == message
    assert 900 < int(new.execute("TTL", "asynq:{default}:unique:mail:")) <= 1000
    assert set(new.execute("SMEMBERS", "asynq:queues").split()) == {"default", "low"}
    assert (old.execute("KEYS", "*"), source.waiting_tasks()) == ("", 0)


def test_keys_are_copied_with_their_expiry_and_existing_keys_are_kept(pair: Pair) -> None:
    old, new = pair
    message = old.execute("EVAL", WRITE, "1", "hash")
    old.execute(
        "EVAL", "for n = 1, 12000 do redis.call('SET', 'session:' .. n, n, 'EX', 900) end", "0"
    )
    old.execute("EVAL", "for n = 1, 20000 do redis.call('SADD', 'large', n) end", "0")
    for line in ("RPUSH list a b", "ZADD zset inf a", "XADD stream 1-1 a b", "SET both old"):
        old.execute(*line.split())
    old.execute("XGROUP", "CREATE", "stream", "mailers", "$")
    old.execute("-n", "5", "SET", "elsewhere", "5")
    old.execute("RPUSH", "celery", "old")
    new.execute("MSET", "both", "new", "celery", "new")
    copy = RedisCopy(server(old), server(new))
    copy.copy_keys(with_queues=False)
    assert new.execute("EXISTS", "list", "zset", "stream") == "0", "a worker still takes from them"
    new.execute("DEL", "session:1")  # Somebody logs out.
    old.execute("DEL", "session:2")
    old.execute("MSET", "session:1", "later", "session:3", "later", "session:4", "later")
    new.execute("SET", "session:4", "newest")
    copy.copy_keys(with_queues=True)
    sessions = new.execute("MGET", *(f"session:{n}" for n in (5, 1, 2, 3, 4)))
    assert sessions.split("\n") == ["5", "", "", "later", "newest"]
    assert int(new.execute("DBSIZE")) == int(old.execute("DBSIZE")) - 1
    assert 800 < int(new.execute("TTL", "session:12000")) <= 900
    assert new.execute("EVAL", READ, "1", "hash") == message
    for line in ("SCARD large", "TTL large", "LRANGE list 0 -1", "ZSCORE zset a", "XLEN stream"):
        assert new.execute(*line.split()) == old.execute(*line.split())
    assert "mailers" in new.execute("XINFO", "GROUPS", "stream")
    assert (new.execute("GET", "both"), new.execute("-n", "5", "GET", "elsewhere")) == ("new", "5")
    assert copy.left_out == {"celery": "list"}


def test_replacing_stale_keys_spares_possible_tasks_and_later_writes(pair: Pair) -> None:
    old, new = pair
    for line in ("MSET written stale recreated stale", "RPUSH rq:queue 1", "HSET rq:job:1 a b"):
        new.execute(*line.split())
    copy = RedisCopy(server(old), server(new))
    copy.mark_as_stale(server(new).replaceable_keys())
    new.execute("SET", "written", "by a user")
    copy.copy_keys(with_queues=False)
    assert set(new.execute("KEYS", "*").split()) == {"written", "rq:queue", "rq:job:1"}
    old.execute("SET", "recreated", "current")
    copy.copy_keys(with_queues=True)
    assert new.execute("GET", "recreated") == "current"


def test_keys_that_the_source_loses_in_a_restart_are_not_deleted(pair: Pair) -> None:
    old, new = pair
    old.execute("SET", "session", "live")
    copy = RedisCopy(server(old), server(new))
    copy.copy_keys(with_queues=False)
    old.__exit__()
    with old:
        assert not old.execute("GET", "session")
        copy.copy_keys(with_queues=True)
    assert new.execute("GET", "session") == "live"


@pytest.mark.parametrize(("from_url", "others"), [([2], [1]), ([0], [2]), ([], [2])])
def test_the_applications_database_becomes_the_first_whichever_variable_it_reads(
    pair: Pair, from_url: list[int], others: list[int]
) -> None:
    old, new = pair
    old.execute("-n", "2", "LPUSH", "asynq:{default}:pending", "1")
    old.execute("SET", "of-another-service", "1")
    source = server(old)
    source.find_the_main_database(from_url, others)
    copy = RedisCopy(source, server(new))
    copy.move_tasks()
    copy.copy_keys(with_queues=True)
    assert new.execute("LLEN", "asynq:{default}:pending") == "1"
    assert new.execute("-n", "2", "KEYS", "*") == "of-another-service"


def test_a_wrong_redis_password_is_reported(pair: Pair) -> None:
    with pytest.raises(OpsError, match="NOAUTH"):
        server(pair[0], "wrong")


def test_the_wait_for_the_full_hour_covers_the_time_that_users_need_to_follow(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    waited: list[float] = []
    monkeypatch.setattr("time.sleep", waited.append)
    for minute, seconds in ((54, 30), (55, 30), (0, 30), (51, 300)):
        now = mock.Mock(return_value=mock.Mock(minute=minute))
        monkeypatch.setattr(command, "datetime", mock.Mock(now=now))
        mover = mock.Mock(_propagation_seconds=mock.Mock(return_value=seconds))
        command.Mover.avoid_top_of_hour(mover)
    assert waited == [360, 60, 600]


def test_difference_stops_the_move_until_it_is_accepted() -> None:
    old = {"admin/": Reply(401), "app/": Reply(200, ["x-frame-options"]), "api/": Reply(200)}
    new = {"admin/": Reply(200), "app/": Reply(200), "api/": Reply(200, ["x-frame-options"])}
    admin, app = behaviour.compare(old, new.__getitem__, [], seconds=0)
    assert (admin.what, app.what) == ("returns 200 instead of 401", "is missing x-frame-options")
    # Existing stack files store these keys.
    assert (admin.key, app.key) == ("answers 200 instead of 401", "lacks x-frame-options")
    assert behaviour.compare(old, new.__getitem__, [str(admin)], seconds=0) == [app]
    new["admin/"] = Reply(404)
    (other,) = behaviour.compare(old, new.__getitem__, [str(admin), str(app)], seconds=0)
    assert other.id != admin.id


@pytest.mark.parametrize(
    ("match", "expected"),
    [
        ("Host(`a`) || Host(`b`) && PathPrefix(`/x`)", [("a", "/", ""), ("b", "/x", "")]),
        ("(Host(`a`) || Host(`b`)) && Path(`/x`)", [("a", "/x", ""), ("b", "/x", "")]),
        ("Host(`a`,`b`)", [("a", "/", ""), ("b", "/", "")]),
        ("Host(`a`) && PathRegexp(`^/admin/.*||!`)", [("a", "/admin/", "PathRegexp")]),
        ("Host(`a`) && !PathPrefix(`/x`)", [("a", "/", "a negation")]),
        ("Host(`a`", [("", "/", "a rule that could not be read")]),
    ],
)
def test_a_rule_of_traefik_is_read_or_has_a_condition(match: str, expected: Any) -> None:
    route = {"metadata": {"name": "r", "namespace": "n"}, "spec": {"routes": [{"match": match}]}}
    rules = routes._of_an_ingress_route(route)
    assert [(rule.host, rule.path, rule.condition) for rule in rules] == expected


def test_hosts_can_point_to_the_old_cluster_by_cname_or_wildcard(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    targets = {"api.z": "lb.z", "lb.z": OLD, "www.z": "api.z", "*.z": OLD, "shop.z": "shops.net"}
    targets |= {"loop.z": "loop.z", "old-app.z": OLD}
    served = [routes.IngressRule(source="", namespace="", host=h) for h in ("any.z", "shop.z")]
    monkeypatch.setattr(routes, "rules_of", lambda _: served)
    zone = [ARecord.construct(name=name, content=content) for name, content in targets.items()]
    hosts = routes.hosts_of(mock.Mock(all=lambda _: []), "api.z", zone, "z")
    assert hosts == ["any.z", "api.z", "lb.z", "www.z"]


@pytest.mark.parametrize(
    "text",
    [
        *("PGPASSWORD=words pg_dump > /tmp/$(date).sql", "mysqldump -pwords", "redis-cli -a words"),
        *("admin:words", "-u admin:words", "requirepass words", '"app" "words"', "password: /b+x"),
        *("<password>words</password>", "app:words@tcp(db)/app", "https://words@sentry.io/1"),
        *(
            "https://hooks.slack.com/T0/xK9fQ2mZ",
            "https://hc-ping.com/5f2c9a1e-77b0",
            "a:$apr1$x9$y",
        ),
        *("--token words", "-remoteWrite.bearerToken=words", "secrets:\n  - words"),
    ],
)
def test_a_possible_secret_is_not_written_in_plaintext(text: str) -> None:
    assert not is_harmless(text)


@pytest.mark.parametrize(
    "text",
    [
        *("-promscrape.config=/etc/vmagent/scrape.yaml", "http://api:8000/api/v1", "--password"),
        *("-bearerTokenFile=/etc/token", "--password $(PASSWORD)", "-p 8000", "Europe/Berlin"),
        'goose -dir /migrations postgres "host=$DB_HOST password=$POSTGRES_PASSWORD" up',
    ],
)
def test_a_usual_argument_stays_readable(text: str) -> None:
    assert is_harmless(text)


@pytest.mark.parametrize(
    "old", [("api", "A", OLD), ("*", "A", OLD), ("api", "CNAME", "servers.myhoneydue.com")]
)
def test_move_renames_records_of_any_type_in_both_directions(
    old: tuple[str, str, str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    cloud = FakeCloudflare(tmp_path / "cloudflare.json", None, {ZONE: DNS.zone})
    url = f"{Listener(cloud.wsgi_app).start().url}/client/v4"
    monkeypatch.setenv("CLOUDFLARE_BASE_URL", url)
    api = Client(cloud.wsgi_app)
    zone = cloudflare.Cloudflare("c" * 40, ZONE)
    others = [(f"host-{number}", "A", OLD) for number in range(30)]  # more than one page
    for name, type_, content in (*others, ("servers", "A", OLD), old, ("standby-api", "A", NEW)):
        record = {"name": name, "type": type_, "content": content, "proxied": True, "ttl": 1}
        comment = f"honeydue-1{cloudflare.CREATED_BY}prod" if content == NEW else None
        created = api.post(
            f"/client/v4/zones/{ZONE}/dns_records",
            json=record | {"comment": comment},
            headers={"Authorization": "Bearer " + "c" * 40},
        )
        assert created.status_code == 200
    sides: list[records.Side] = ["new", "new", "old", "new"]
    for to in sides:
        zone.rename(records.renames(zone.records(), DNS.zone, HOSTS, to))
        assert find(cloud.app.store.snapshot(), HOSTS[0]).origins == (OLD if to == "old" else NEW,)
        assert records.serving_cluster(HOSTS[0], zone.records(), DNS.zone) == to
    ours = [record for record in zone.records() if record.content == NEW]
    with pytest.raises(OpsError, match="traffic was not switched"):  # the old records were deleted
        records.renames(ours, DNS.zone, HOSTS, "old")


@pytest.mark.parametrize(
    ("value", "ports"),
    [
        ("postgres://app:p%40ss@db.vendor.net:25060/app?sslmode=require", {25060}),
        ("postgresql+psycopg://app@db.vendor.net/app", {5432}),
        ("postgres://app@$(HOST):6543/app", {6543}),
        ("host=db.vendor.net port=6432", {6432}),
        ("smtp.vendor.net:2525", {2525}),
        ("a.vendor.net:9092,192.0.2.5:9093", {9092, 9093}),
        ("app:pass@tcp(db.vendor.net:3306)/app", {3306}),
        ("Server=db.vendor.net;Port=5433", {5433}),
        ("postgres://app.name:1234@db.vendor.net/app", {5432}),
        ("0.0.0.0:8080", set()),
        ("http://api", set()),
    ],
)
def test_the_port_of_an_address_in_a_variable_is_proposed(value: str, ports: set[int]) -> None:
    environment = {"HOST": "db.vendor.net", "ADDRESS": value}
    assert named_ports(environment) == ports


def test_tasks_stay_in_the_old_redis_if_the_new_one_rejects_them(pair: Pair) -> None:
    old, new = pair
    old.execute("LPUSH", "asynq:{default}:pending", "1")
    copy = RedisCopy(server(old), server(new))
    new.execute("ACL", "SETUSER", "default", "-eval")

    with pytest.raises(OpsError):
        copy.move_tasks()

    assert old.execute("LLEN", "asynq:{default}:pending") == "1"
