"""Deploys under traffic, with real containers on two nodes that enforce network policies."""

from __future__ import annotations

import re
import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import datetime
from pathlib import Path
from typing import Any, Final

import pytest

from rehearsal import images
from rehearsal.home import Home
from rehearsal.kubelet.router import missing_for_policies
from rehearsal.registry.service import why_not
from tests.e2e.alerts import alerts_since, wait_for_ping
from tests.e2e.setups import (
    rehearse,
)
from tests.support.actions import (
    KUBECTL,
    ROLLBACK,
    SERVICES,
    SET,
    UP,
    change,
    expect_a_rejected_canary,
    objects,
    output_of,
)
from tests.support.operator import OPS, Operator
from tests.support.silent_node import wait_for_the_standby
from tests.support.user import User

API: Final = "api.honeydue.test"
REDIS: Final = (*KUBECTL, "exec", "deployment/redis", "--")


def two_nodes_with_containers(operator: Operator) -> None:
    if reason := why_not() or missing_for_policies():
        pytest.skip(reason)
    nodes = [{"name": "honeydue-1"}, {"name": "honeydue-2", "role": "agent"}]
    operator.edit("honeydue:cluster", lambda cluster: cluster | {"nodes": nodes})
    change(operator, {"api": {"replicas": 2}, "admin": {"replicas": 1}})
    rehearse(operator, "--images")


pytestmark = [
    pytest.mark.images,
    pytest.mark.production(setup=two_nodes_with_containers),
]


@contextmanager
def workers_logs(operator: Operator) -> Iterator[dict[str, list[str]]]:
    """Collect each worker's log from its node continuously, since it is deleted with the pod."""
    logs: dict[str, list[str]] = {}
    over = threading.Event()

    def read() -> None:
        processes = Path("/proc").glob("[0-9]*")
        nodes = [process for process in processes if _is_a_kubelet(process, operator.home)]
        while not over.wait(0.1):
            for node in nodes:
                with suppress(OSError):
                    for file in node.glob("root/var/log/pods/honeydue_*/*/*.log"):
                        if file.parent.name in ("worker", "jobs"):
                            logs[str(file)] = file.read_text().splitlines()

    reader = threading.Thread(target=read)
    reader.start()
    try:
        yield logs
    finally:
        over.set()
        reader.join()


def _is_a_kubelet(process: Path, home: Path) -> bool:
    with suppress(OSError):
        is_ours = (process / "cwd").readlink().is_relative_to(home)
        return is_ours and (process / "comm").read_text() == "kubelet\n"
    return False


def renamed(operator: Operator, **names: str) -> None:
    operator.edit(
        SERVICES, lambda services: {names.get(name, name): services[name] for name in services}
    )


@pytest.mark.gate
def test_network_policies_apply_from_a_pods_first_connection(
    operator: Operator,
) -> None:
    run = (*OPS, "run", "api", "--")
    assert "cleanup is done" in output_of(operator, *run, "cleanup")
    for address in ("admin:80", "db.honeydue.test:6432"):
        assert "connection refused" in output_of(operator, *run, "connect", address, code=1)


@pytest.mark.gate
def test_changing_ports_and_names_drops_no_request_and_runs_each_task_once(
    operator: Operator,
) -> None:
    user = User(operator)
    with workers_logs(operator) as logs:
        with user.requesting_continuously("/api/database") as responses:
            change(operator, {"api": {"port": 8080, "preDeploy": ["migrate", "up"]}})
            operator.must(*SET, "honeydue:environment.DB_PORT", "6432")
            renamed(operator, worker="jobs", admin="panel")
            output_of(operator, *UP)
        assert [response for response in responses if response[1] != 200] == []

        def sent() -> list[str]:
            return re.findall(r"sent ([\w-]+)", str(logs.copy()))

        user.soon(lambda: {*user.reminders} <= {*sent()})
    print(len(responses), "requests,", len(user.reminders), "tasks")
    assert sorted(sent()) == sorted(user.reminders)
    old, new = ([datetime.fromisoformat(line.split()[0]) for line in log] for log in logs.values())
    assert max(old) < min(new), "two workers ran at once"
    assert "'port': 5432" not in str(objects(operator, "networkpolicies"))
    assert operator.changes() == {}


@pytest.mark.gate
def test_the_heartbeat_works_with_least_privilege_and_the_deploy_raised_no_alert(
    operator: Operator,
) -> None:
    pod = ("--namespace=honeydue-heartbeat", "deployment/honeydue-heartbeat")
    wait_for_ping(operator, "No problems")
    assert alerts_since(operator, 0) == []
    assert "check failed" not in operator.must("kubectl", "logs", "--tail=1", *pod)
    account = "--as=system:serviceaccount:honeydue-heartbeat:honeydue-heartbeat"
    for request in ("list secrets", "get nodes --subresource=proxy", "get pods --subresource=log"):
        assert operator.run(*KUBECTL, "auth", "can-i", account, *request.split()).out == "no\n"
    shell = ("kubectl", "exec", *pod, "--", "sh", "-c")
    assert operator.must(*shell, "id -u") == "65534\n"
    read_a_key = r"printf 'AUTH heartbeat x\nGET a\nQUIT\n' | nc $(python -c '{}') 6379"
    address = 'import socket; print(socket.gethostbyname("redis.honeydue"))'
    assert "NOPERM" in operator.must(*shell, read_a_key.format(address))
    for target in ('"api.honeydue", 80', '"db.honeydue.test", 5432'):
        connect = f"python -c 'import socket; socket.create_connection(({target}), 5)'"
        assert "refused" in operator.run(*shell, connect).err


@pytest.mark.long
def test_a_failed_change_keeps_the_ports_of_the_old_pods_open(operator: Operator) -> None:
    with User(operator).requesting_continuously("/api/database") as responses:
        change(operator, {"api": {"port": 9000, "preDeploy": ["migrate", "up"]}})
        operator.must(*SET, "honeydue:environment.DB_PORT", "7432")  # a closed port
        assert "7432: connect: connection refused" in output_of(operator, *UP, code=1)
        output_of(operator, *ROLLBACK)
    assert [response for response in responses if response[1] != 200] == []


@pytest.mark.long
def test_a_canary_rejects_a_real_container_and_keeps_the_only_old_pod(operator: Operator) -> None:
    change(operator, {"api": {"replicas": 1}})
    home = Home(operator.home)
    source = images.app_folder(home) / "api/main.go"
    broken = 'http.Error(w, "broken", 500)'
    source.write_text(source.read_text().replace('fmt.Fprintln(w, "honeyDue")', broken))
    images.commit(home, "Break the first page")
    operator.must("pulumi", "config", "set", "honeydue:release", images.release(home))
    assert "listens at" in expect_a_rejected_canary(operator, "/")
    output_of(operator, *ROLLBACK)


@pytest.mark.long
def test_a_waiting_rollout_shows_the_messages_of_both_kinds_of_probe(operator: Operator) -> None:
    wrong_port = {"environment": {"PORT": "3001"}}
    wrong_command = {"healthcheck": ["CMD", "/missing"]}
    # Another test renames the services.
    names = {one["build"]["target"]: name for name, one in operator.settings()[SERVICES].items()}
    change(operator, {names["admin"]: wrong_port, names["worker"]: wrong_command})
    with operator.terminal(*UP) as terminal:
        text = terminal.wait_for("connection refused")
        if "Startup probe errored" not in text:
            terminal.wait_for("Startup probe errored")
        terminal.process.send_signal(signal.SIGINT)
        assert terminal.process.wait(300)
    (file,) = re.findall("are saved in (.*)", output_of(operator, *ROLLBACK))
    assert "connection refused" in Path(file).read_text()


@pytest.mark.long
def test_a_redis_that_crashes_for_lack_of_memory_gets_more_and_keeps_its_keys(
    operator: Operator,
) -> None:
    def redis_status() -> Any:
        (pod,) = (
            pod
            for name, pod in objects(operator, "pods").items()
            if re.match("redis-(?!standby)", name)
        )
        return pod["status"]["containerStatuses"][0]

    operator.must(*REDIS, "redis-cli", "SET", "session", "somebody")
    # Write a key only to the append-only file. Loading it will exceed the pod's memory limit.
    words = ("SETRANGE", "large", str(400 * 2**20), "x")
    command = "*4\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)
    operator.must(*REDIS, "redis-cli", "CLIENT", "PAUSE", "60000", "WRITE")
    script = 'printf %s "$0" >> "$(ls /data/appendonlydir/*.incr.aof)"; redis-cli SHUTDOWN NOW'
    operator.run(*REDIS, "sh", "-c", script, command)
    User(operator).soon(lambda: redis_status()["restartCount"] > 1)
    operator.edit("honeydue:redis", lambda _: {"memory": "1Gi"})
    output_of(operator, *UP)
    assert int(operator.must(*REDIS, "redis-cli", "STRLEN", "large")) > 400 * 2**20
    assert operator.must(*REDIS, "redis-cli", "GET", "session") == "somebody\n"
    operator.must(*REDIS, "redis-cli", "DEL", "large")


@pytest.mark.gate
def test_the_redis_standby_accumulates_no_zombie_processes(operator: Operator) -> None:
    def zombies() -> set[str]:
        command = ("sh", "-c", "sleep 5; ps -o pid,stat")  # It polls its master every 2 seconds.
        listed = operator.must(*KUBECTL, "exec", "deployment/redis-standby", "--", *command)
        return set(re.findall(r"(\d+) +Z", listed))

    wait_for_the_standby(operator)
    assert zombies() & zombies() == set()


@pytest.mark.gate
def test_a_deleted_redis_hands_over_and_status_reports_an_empty_start(operator: Operator) -> None:
    operator.must(*REDIS, "redis-cli", "SET", "session", "somebody")
    operator.must(*KUBECTL, "delete", "pod", "--selector=app.kubernetes.io/name=redis")
    assert operator.must(*REDIS, "redis-cli", "GET", "session") == "somebody\n"
    assert "started empty" not in operator.run(*OPS, "status").out
    wait_for_the_standby(operator)
    operator.must(*KUBECTL, "delete", "pod", "--selector=app.kubernetes.io/name=redis", "--force")
    session = (*REDIS, "redis-cli", "GET", "session")
    User(operator).soon(lambda: operator.run(*session).out == "somebody\n")
    operator.must(*KUBECTL, "delete", "pod", "--selector=honeydue.com/redis-copy", "--force")
    User(operator).soon(lambda: "Redis: started empty" in operator.run(*OPS, "status").out)
