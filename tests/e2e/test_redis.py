"""Planned changes must keep every Redis key. The sample API and Asynq worker run as processes."""

from __future__ import annotations

import json
import re
from typing import Final

import pytest

from rehearsal import serve
from rehearsal.clouds.k3s import RELEASES
from rehearsal.home import Home
from rehearsal.old.processes import BINARIES
from rehearsal.tools import cache
from tests.support.actions import KUBECTL
from tests.support.operator import NODES, OPS, Operator
from tests.support.silent_node import wait_for_the_standby
from tests.support.user import User

REDIS: Final = (*KUBECTL, "exec", "deployment/redis", "--", "redis-cli")
OLD: Final = "v1.36.5+k3s1"


def running_application(operator: Operator) -> None:
    cache.make(*BINARIES.values())
    operator.rehearsal_environment()
    serve.control(serve.place(Home(operator.home)).hcloud, "POST", "/application")
    operator.edit("honeydue:k3s", lambda _: f"{OLD}@sha256:{RELEASES[OLD]}")
    operator.up()


pytestmark = [
    pytest.mark.cluster,
    pytest.mark.long,
    pytest.mark.production(setup=running_application),
]


def redis_pods(operator: Operator) -> list[str]:
    words = ("get", "pods", "--selector=app.kubernetes.io/name=redis", "--output=name")
    return operator.must(*KUBECTL, *words).split()


def test_an_upgrade_of_all_nodes_loses_no_reminder_and_sends_none_twice(operator: Operator) -> None:
    user, first = User(operator), redis_pods(operator)
    waiting = [
        user.request("api.honeydue.test", "POST", "/api/reminders?in=24h").text for _ in range(9)
    ]
    with user.requesting_continuously() as responses:
        operator.must(*OPS, "nodes", "upgrade", "v1.36", "--yes")
    assert [response for response in responses if response[1] != 200] == []
    assert redis_pods(operator) != first

    def sent() -> list[str]:
        return re.findall(r"sent (\S+)", (operator.home / "old/sent").read_text())

    user.soon(lambda: {*user.reminders} <= {*sent()})
    print(len(user.reminders), "reminders")
    assert sorted(sent()) == sorted(user.reminders), "some were sent twice"
    scheduled = operator.must(*REDIS, "ZRANGE", "asynq:{default}:scheduled", "0", "-1")
    assert sorted(scheduled.split()) == sorted(waiting)
    assert (
        '"plaintext"' not in next(operator.home.glob("state/.pulumi/stacks/*/*.json")).read_text()
    )
    assert operator.changes() == {}
    # Each reinstalled K3s has reapplied its manifest of CoreDNS.
    dns = ("kubectl", "--namespace=kube-system", "get", "--output=json")
    assert "PreferSameNode" in operator.must(*dns, "service/kube-dns")
    pods = json.loads(operator.must(*dns, "pods", "--selector=k8s-app=kube-dns"))["items"]
    assert sorted(pod["spec"]["nodeName"] for pod in pods) == NODES


def test_changing_redis_settings_keeps_its_keys(operator: Operator) -> None:
    operator.must(*REDIS, "SET", "session", "somebody")
    operator.edit("honeydue:redis", lambda _: {"memory": "300Mi", "evictionPolicy": "allkeys-lru"})
    operator.up()
    User(operator).soon(lambda: len(redis_pods(operator)) == 1)
    assert "allkeys-lru" in operator.must(*REDIS, "CONFIG", "GET", "maxmemory-policy")
    assert operator.must(*REDIS, "GET", "session") == "somebody\n"


def test_a_file_damaged_by_a_power_failure_is_replaced_or_reported(operator: Operator) -> None:
    operator.must(*REDIS, "SET", "session", "somebody")
    damage = 'head -c 99 /dev/zero >> "$(ls "$DATA"/appendonlydir/*.incr.aof)"; redis-cli SHUTDOWN'
    wait_for_the_standby(operator)
    operator.run(*REDIS[:-1], "sh", "-c", damage)
    log = (*KUBECTL, "logs", "deployment/redis")
    User(operator).soon(lambda: "the data of the standby" in operator.run(*log).out)
    wait_for_the_standby(operator)
    operator.must(*KUBECTL, "scale", "deployment/redis-standby", "--replicas=0")
    User(operator).soon(lambda: "Redis's copy: missing" in operator.run(*OPS, "status").out)
    operator.run(*REDIS[:-1], "sh", "-c", damage)
    User(operator).soon(lambda: "Redis: damaged file" in operator.run(*OPS, "status").out)
    assert operator.must(*REDIS, "GET", "session") == "somebody\n"
