"""The parts of `ops move`. tests/production/test_moving_in.py moves a whole production."""

from __future__ import annotations

import json
import socket
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from unittest import mock

import httpx
import pytest

from honeydue.errors import OpsError
from ops import move
from ops.common.cluster import Cluster
from ops.common.production import Production
from rehearsal.clouds.cloudflare import Cloudflare
from rehearsal.clouds.http import Listener
from rehearsal.tools.system import dying_with_parent
from tests.ops.production import KUBECONFIG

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
KUBECTL = """#!/bin/sh
# `kubectl exec … -- command` runs here, beside the pod's Redis.
case "$*" in *" exec "*)
  while [ "$1" != -- ]; do shift; done
  shift
  PATH={folder}:$PATH exec "$@" ;;
esac
cat {folder}/objects.json
"""


@pytest.fixture
def productions(tmp_path: Path) -> Iterator[list[Any]]:
    """Two, each with a real Redis; and how to ask that."""
    with ExitStack() as ends:
        found = []
        for name, password in (("old", "secret-word"), ("new", "")):
            folder = tmp_path / name
            folder.mkdir()
            with socket.create_server(("127.0.0.1", 0)) as free:
                port = str(free.getsockname()[1])
            options = ["--port", port, "--save", "", "--requirepass", password]
            server = ends.enter_context(
                subprocess.Popen(dying_with_parent(["redis-server", *options]), cwd=folder,
                                 stdout=subprocess.DEVNULL)
            )  # fmt: skip
            ends.callback(server.terminate)
            cli = folder / "redis-cli"
            cli.write_text(f'#!/bin/sh\nexec /usr/bin/redis-cli -p {port} "$@"\n')
            url = f"redis://:{password}@redis:6379/0" if password else "redis://redis:6379/0"
            container = {"name": "x", "image": "x", "env": [{"name": "REDIS_URL", "value": url}]}
            objects = [
                {
                    "kind": "Deployment",
                    "metadata": {"name": each, "namespace": "ours"},
                    "spec": {"template": {"spec": {"containers": [container]}}},
                }
                for each in ("worker", "redis")
            ]
            (folder / "objects.json").write_text(json.dumps({"items": objects}))
            kubectl = folder / "kubectl"
            kubectl.write_text(KUBECTL.format(folder=folder))
            for program in (cli, kubectl):
                program.chmod(0o755)
            cluster = Cluster(json.dumps(KUBECONFIG), folder / "kubeconfig")
            cluster._kubectl[0] = str(kubectl)

            def ask(*words: str, cli: Path = cli, password: str = password) -> str:
                login = ["-a", password, "--no-auth-warning"] if password else []
                return subprocess.run(
                    [cli, *login, *words], capture_output=True, check=False, text=True
                ).stdout.removesuffix("\n")  # fmt: skip

            while ask("PING") != "PONG":
                pass
            found += [Production(cluster), ask]
        yield found


def test_what_waits_in_asynqs_queue_is_moved_once_whatever_is_killed(
    productions: list[Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    old, ask_old, new, ask_new = productions
    monkeypatch.setattr(move, "_scale", lambda *_: None)
    message = ask_old("EVAL", WRITE, "1", TASK)
    ask_old("LPUSH", "asynq:{default}:pending", "1", "2")
    ask_old("ZADD", "asynq:{default}:scheduled", "1900000000", "3")
    ask_old("ZADD", "asynq:{default}:retry", "1900000001", "4")
    ask_old("SET", "asynq:{default}:unique:mail:", "3", "EX", "1000")
    ask_old("SADD", "asynq:queues", "default")
    ask_old("SET", "cache", "stays")
    ask_new("LPUSH", "asynq:{default}:pending", "5")

    move._redis(new, move.IMPORT, move._redis(old, move.EXPORT))  # and then it is killed
    move._hand_over_the_worker(old, new)
    assert ask_new("LRANGE", "asynq:{default}:pending", "0", "-1").split() == ["5", "2", "1"]
    assert ask_new("ZSCORE", "asynq:{default}:scheduled", "3") == "1900000000"
    assert ask_new("ZCARD", "asynq:{default}:retry") == "1"
    assert ask_new("EVAL", READ, "1", TASK) == message
    assert 900 < int(ask_new("TTL", "asynq:{default}:unique:mail:")) <= 1000
    assert {*ask_old("KEYS", "*").split()} == {"asynq:queues", "cache"}
    assert ask_new("EXISTS", "cache") == "0"


def test_a_worker_is_not_changed_when_reminders_are_due(
    productions: list[Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    waited: list[float] = []
    monkeypatch.setattr(move, "_scale", lambda *_: None)
    monkeypatch.setattr("time.sleep", waited.append)
    for minute, seconds in ((54, None), (55, 360), (0, 60)):
        monkeypatch.setattr(
            move, "datetime", mock.Mock(now=lambda _, m=minute: mock.Mock(minute=m))
        )
        waited.clear()
        move._hand_over_the_worker(productions[0], productions[2])
        assert waited == ([] if seconds is None else [seconds])


@pytest.fixture
def zone(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Any:
    """What shows the address of each name, with the records of both productions; and the stack."""
    cloud = Cloudflare(tmp_path / "cloudflare.json", "c" * 40, {ZONE: "honeydue.test"})
    url = Listener(cloud.wsgi_app).start().url
    monkeypatch.setenv("CLOUDFLARE_BASE_URL", f"{url}/client/v4")
    monkeypatch.setattr(move, "EDGE_SECONDS", 0)
    for prefix, address in (("", OLD), ("standby-", NEW)):
        for host in ("api", "admin"):
            name = f"{prefix}{host}.honeydue.test"
            record = {"name": name, "type": "A", "content": address, "proxied": True}
            login = {"Authorization": f"Bearer {'c' * 40}"}
            path = f"{url}/client/v4/zones/{ZONE}/dns_records"
            httpx.post(path, json=record, headers=login).raise_for_status()

    def names() -> dict[str, str]:
        return {r["name"]: r["content"] for r in cloud.app.store.snapshot()["records"].values()}

    records = cloud.app.store.snapshot()["records"]
    ours = [{"id": id_} for id_ in records if records[id_]["content"] == NEW]
    return names, stack(ours)


def stack(resources: list[dict[str, str]]) -> Any:
    config = {
        "honeydue:dns": {"zone": "honeydue.test", "zoneId": ZONE},
        "honeydue:cluster": {"name": "honeydue"},
        "honeydue:hcloudToken": "h" * 64,
        "honeydue:cloudflareToken": "c" * 40,
    }
    found = mock.Mock(config=lambda **_: config, export=lambda: {"resources": resources})
    found.name = "prod"
    return found


def test_records_exchange_their_names_and_change_back(
    zone: tuple[Callable[[], dict[str, str]], Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    names, stack = zone
    before = names()
    monkeypatch.setattr(move, "_answer", lambda _: True)
    for _ in range(2):  # the second time nothing is left to do
        move._send_users(stack, here=True)
        assert names() == {
            "api.honeydue.test": NEW,
            "admin.honeydue.test": NEW,
            "standby-api.honeydue.test": OLD,
            "standby-admin.honeydue.test": OLD,
        }
    move._send_users(stack, here=False)
    assert names() == before


def test_users_stay_when_cloudflare_gets_no_answer_from_the_new_servers(
    zone: tuple[Callable[[], dict[str, str]], Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    names, stack = zone
    before = names()
    monkeypatch.setattr(move, "_answer", lambda _: False)
    with pytest.raises(OpsError, match="so they stay"):
        move._send_users(stack, here=True)
    assert names() == before
