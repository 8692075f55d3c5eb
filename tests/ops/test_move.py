"""The parts of `ops move`. tests/production/test_moving_in.py moves a whole production."""

from __future__ import annotations

import os
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from honeydue.cloudflare import client
from honeydue.errors import OpsError
from honeydue.moving import records as moving
from ops.moving import command as move
from ops.moving import redis as queue
from rehearsal.clouds.cloudflare import CloudflareStandIn
from rehearsal.clouds.http import Listener
from rehearsal.tools.system import dying_with_parent
from rehearsal.traffic.edge import find
from tests.settings import sample

OLD, NEW = "192.0.2.1", "192.0.2.9"
ZONE = "0123456789abcdef0123456789abcdef"
TASK = "asynq:{default}:t:3"
# A task is protobuf, with any bytes.
WRITE = """
local all = ''
for byte = 0, 255 do all = all .. string.char(byte) end
redis.call('HSET', KEYS[1], 'msg', all)
return redis.sha1hex(all)
"""
READ = "return redis.sha1hex(redis.call('HGET', KEYS[1], 'msg'))"
SETTINGS = sample.settings()
DNS, HOSTS = SETTINGS.dns, SETTINGS.hosts
PASSWORD = "p@ss 100%"


class Pod:
    """An api with these variables, and the pod of its real Redis."""

    namespace = "honeydue"

    def __init__(self, folder: Path, ends: ExitStack) -> None:
        folder.mkdir()
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = str(free.getsockname()[1])
        server = ["redis-server", "--port", port, "--bind", "127.0.0.1", "--requirepass", PASSWORD]
        process = subprocess.Popen(dying_with_parent(server), cwd=folder, stdout=subprocess.DEVNULL)
        ends.callback(ends.enter_context(process).kill)
        (folder / "redis-cli").write_text(f'#!/bin/sh\nexec /usr/bin/redis-cli -p {port} "$@"\n')
        (folder / "redis-cli").chmod(0o755)
        self._path = {"PATH": f"{folder}:{os.environ['PATH']}"}
        self.cluster = self
        self.variables = lambda: {"REDIS_URL": "redis://:p%40ss%20100%25@redis:6379/0"}
        while self.ask("PING") != "PONG":
            time.sleep(0.05)

    def run(self, *command: str, typed: bytes = b"") -> subprocess.CompletedProcess[bytes]:
        return subprocess.run(
            command, env=self._path, input=typed, capture_output=True, check=False
        )

    def ask(self, *words: str) -> str:
        return self.run("redis-cli", "-a", PASSWORD, *words).stdout.decode().strip()


@pytest.fixture
def pods(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[list[Pod]]:
    monkeypatch.setattr(queue, "Process", lambda pod, *_: pod)
    with ExitStack() as ends:
        yield [Pod(tmp_path / name, ends) for name in ("old", "new")]


def test_what_waits_in_asynqs_queue_is_moved_once_whatever_is_killed(pods: Any) -> None:
    old, new = pods
    message = old.ask("EVAL", WRITE, "1", TASK)
    old.ask("LPUSH", "asynq:{default}:pending", "1", "2")
    old.ask("ZADD", "asynq:{default}:scheduled", "1900000000", "3")
    old.ask("ZADD", "asynq:{low}:retry", "1900000001", "4")
    old.ask("SET", "asynq:{default}:unique:mail:", "3", "EX", "1000")
    old.ask("SET", "cache", "stays")
    new.ask("LPUSH", "asynq:{default}:pending", "5")
    source, target = queue.Queue(old), queue.Queue(new)
    target.do("import", source.do("export"))  # and then it is killed
    target.do("import", tasks := source.do("export"))
    source.do("forget", tasks)
    assert new.ask("LRANGE", "asynq:{default}:pending", "0", "-1").split() == ["5", "2", "1"]
    assert new.ask("ZSCORE", "asynq:{default}:scheduled", "3") == "1900000000"
    assert new.ask("EVAL", READ, "1", TASK) == message
    assert 900 < int(new.ask("TTL", "asynq:{default}:unique:mail:")) <= 1000
    assert {*new.ask("SMEMBERS", "asynq:queues").split()} == {"default", "low"}
    assert (old.ask("KEYS", "*"), new.ask("EXISTS", "cache")) == ("cache", "0")


def test_the_queue_is_found_whichever_variable_the_application_reads(pods: Any) -> None:
    old = pods[0]
    old.ask("-n", "2", "LPUSH", "asynq:{default}:pending", "1")
    for url, beside in (
        ("redis://:p%40ss%20100%25@redis/2", {"REDIS_PASSWORD": "stale", "REDIS_DB": "1"}),
        ("redis://:$(REDIS_PASSWORD)@redis/0", {"REDIS_PASSWORD": PASSWORD, "REDIS_DB": "2"}),
        ("redis://default@redis/2", {"REDIS_PASSWORD": PASSWORD}),
    ):
        old.variables = {"REDIS_URL": url, **beside}.copy
        assert b"pending" in queue.Queue(old).do("export")
    old.variables = {"REDIS_URL": "redis://:wrong@redis"}.copy
    with pytest.raises(OpsError, match="NOAUTH"):
        queue.Queue(old)


def test_a_worker_is_not_changed_when_reminders_are_due(monkeypatch: pytest.MonkeyPatch) -> None:
    waited: list[float] = []
    monkeypatch.setattr("time.sleep", waited.append)
    for minute in (54, 55, 0):
        now = mock.Mock(return_value=mock.Mock(minute=minute))
        monkeypatch.setattr(move, "datetime", mock.Mock(now=now))
        move._hand_over(mock.MagicMock(), mock.Mock(), mock.Mock())
    assert waited == [360, 60]


def test_an_ill_pod_stops_the_way_in_but_not_the_way_back() -> None:
    old, new = (mock.Mock(problems=[], unready=["2 of 3 pods ready"]) for _ in range(2))
    old.name, new.name = "old", "new"
    assert move._agreed(new, old, [], SETTINGS, yes=True)
    with pytest.raises(OpsError, match="2 of 3"):
        move._agreed(old, new, [], SETTINGS, yes=True)


@pytest.mark.parametrize(
    "old", [("api", "A", OLD), ("*", "A", OLD), ("api", "CNAME", "servers.myhoneydue.com")]
)
def test_records_of_any_kind_lead_users_in_and_back(
    old: tuple[str, str, str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    cloud = CloudflareStandIn(tmp_path / "cloudflare.json", None, {ZONE: DNS.zone})
    monkeypatch.setenv("CLOUDFLARE_BASE_URL", f"{Listener(cloud.wsgi_app).start().url}/client/v4")
    zone = client.Cloudflare("c" * 40, ZONE)
    others = [(f"host-{number}", "A", OLD) for number in range(30)]  # more than one page
    for name, type_, content in (*others, ("servers", "A", OLD), old, ("standby-api", "A", NEW)):
        record = {"name": name, "type": type_, "content": content, "proxied": True, "ttl": 1}
        comment = f"honeydue-1{moving.MADE_BY}prod" if content == NEW else None
        zone.call("POST", "zones/{zone}/dns_records", record | {"comment": comment})
    for to, address in (("new", NEW), ("new", NEW), ("old", OLD), ("new", NEW)):
        zone.rename(moving.renames(zone.records(), DNS.zone, HOSTS, to))
        assert find(cloud.app.store.snapshot(), HOSTS[0]).origins == (address,)
    ours = [each for each in zone.records() if each["content"] == NEW]
    with pytest.raises(OpsError, match="users stay"):  # the old records were deleted
        moving.renames(ours, DNS.zone, HOSTS, "old")
