"""Moves traffic from a manually built cluster to this stack, following docs/moving-in.md."""

from __future__ import annotations

import random
import re
from base64 import b64encode

import pytest

from ops.moving.behaviour import SECURITY_HEADERS
from tests.e2e.setups import (
    rehearse,
    set_constant,
)
from tests.support.operator import OPS, STACK_FILE, Operator
from tests.support.user import User

API, APP, ADMIN = (f"{name}.honeydue.test" for name in ("api", "app", "admin"))
HOSTS = (API, APP, ADMIN, "honeydue.test", "www.honeydue.test")
CREDENTIALS = {"Authorization": f"Basic {b64encode(b'trey:rehearsal').decode()}"}
MOVE = (*OPS, "move", "--yes")
UP = ("pulumi", "up", "--yes", "--skip-preview")
STEPS = {  # what `move` prints → the seconds that this step takes
    "sessions and caches": 0.6,
    "switching traffic to": 0.05,
    "for DNS to propagate": 2,
    "stopping the workers": 3,
    "tasks and changed Redis keys": 1,
    "starting the": 0.3,
    "updating the Pulumi state": 12,
}


def ready_to_move(operator: Operator) -> None:
    """Follow steps 1 and 2. The tokens are already set, so `init` prompts once."""
    # Skip two waits: fake DNS updates instantly, and the sample has no tasks on the hour.
    set_constant(operator, "honeydue.config.timeouts.EDGE_SECONDS", 2)
    set_constant(operator, "ops.moving.command.QUIET_MINUTES", range(60))
    rehearse(operator, "old")
    operator.edit("honeydue:cluster", lambda old: {**old, "nodes": old["nodes"][:1]})
    operator.edit("honeydue:secrets", lambda _: {})
    old = operator.home / "old"
    output = operator.must(*OPS, "init", "--from", f"{old}/kubeconfig", typed=f"{old}/web\n")
    (operator.home / "init.log").write_text(output)
    operator.up()


pytestmark = [pytest.mark.cluster, pytest.mark.long, pytest.mark.production(setup=ready_to_move)]


def users_are_at(operator: Operator) -> set[str]:
    user = User(operator)
    return {user.request(host).headers.get("X-Cluster", "new") for host in HOSTS}


def sent(operator: Operator) -> list[str]:
    return re.findall(r"sent (\S+)", (operator.home / "old/sent").read_text())


def in_the_old_cluster(operator: Operator, *words: str) -> str:
    kubeconfig = f"--kubeconfig={operator.home}/old/kubeconfig"
    return operator.must("kubectl", kubeconfig, "--namespace=honeydue", *words)


def test_the_new_pods_get_the_configuration_of_the_old_ones(operator: Operator) -> None:
    def read(service: str, path: str) -> str:
        return operator.must(
            "kubectl", "-n", "honeydue", "exec", f"deploy/{service}", "--", "cat", path
        )

    lines = read("api", "/proc/1/environ").split("\0")[:-1]
    variables = dict(line.split("=", 1) for line in lines)
    assert read("api", "/etc/honeydue/secrets/SECRET_KEY") == "hYv1u8Zr5QkXw3Nq7TmB"
    assert "SECRET_KEY" not in variables
    assert variables["HOOK_URL"] == "https://api.honeydue.test/hooks"
    assert "AAAA" in read("api", variables["APNS_AUTH_KEY_PATH"])
    output = (operator.home / "init.log").read_text()
    plaintext = (operator.checkout / STACK_FILE).read_text() + output
    for secret in ("hYv1u8Zr5Qk", "-in-a-configmap", "rehearsal%40", "metrics-token", "{SHA}"):
        assert secret not in plaintext
    services = operator.settings()["honeydue:services"]
    assert {*services} == {"api", "admin", "web", "worker", "vmagent", "cleanup"}
    assert services["api"]["preDeploy"]["command"] == ["migrate", "up"]
    assert (operator.home / "old/sent").read_text().count("ran migrate up") == 2
    assert re.findall(r"(?m)^    (\w+ \S+) ", output.partition("Not imported from")[2])[:3] == [
        *("Deployment worker", "PersistentVolumeClaim redis-data", "Schedule volumes")
    ]
    assert operator.revisions()[0]["commits"]["api"] == "inherited", (
        "`latest` is not built from the checkout"
    )
    assert users_are_at(operator) == {"old"}


def test_move_rejects_the_new_cluster_as_the_old_one(operator: Operator) -> None:
    for direction in ((), ("--back",)):
        result = operator.run(*MOVE, *direction, str(operator.home / "kubeconfig"))
        assert "cannot access the old cluster" in result.err


def test_each_response_difference_blocks_the_move_until_accepted(operator: Operator) -> None:
    file = operator.checkout / STACK_FILE
    before = file.read_text()
    api = operator.settings()["honeydue:services"]["api"]
    without = {"api": {**api, "hosts": ["api", "@"]}}
    operator.edit(
        "honeydue:services", lambda t: t | without | {"admin": {**t["admin"], "middlewares": []}}
    )
    operator.up()
    refused = operator.run(*MOVE)
    assert refused.code == 1
    assert "the middleware admin-auth of the route" in refused.out
    lines = dict(re.findall(r"(?m)^    (\w{6})  (\S+ +.*)$", refused.err))
    assert [" ".join(line.split()) for line in lines.values()] == [
        f"{ADMIN}/ returns 200 instead of 401",
        "www.honeydue.test/ returns 404 instead of 200",
    ]
    still = operator.run(*MOVE, "--accept", [*lines][1])
    assert (still.code, ADMIN in still.err, "www" in still.err) == (1, True, False)
    assert users_are_at(operator) == {"old"}
    file.write_text(before)
    operator.up()


def test_killed_moves_lose_no_request_and_no_task(operator: Operator) -> None:
    user = User(operator)
    dice = random.Random(1)
    back = (*MOVE, "--back")

    def kill(move: tuple[str, ...], step: str) -> None:
        """Kill the move during this step, then run a different command."""
        operator.kill_at(step, *move, after=dice.uniform(0, STEPS[step]))
        before = users_are_at(operator)
        typed = dice.choice([(*OPS, "status"), (*OPS, "repair", "--yes"), UP, (*UP, "-r")])
        result = operator.run(*typed)
        print(move, step, typed, result.code, result.text[-700:], flush=True)
        assert "Traceback" not in result.text
        assert users_are_at(operator) == before, "only `move` moves users"
        section = operator.settings()["honeydue:move"]
        if "pulumi" not in typed and section["users"] != section["worker"]:
            assert "ops move" in result.text

    with user.requesting_continuously(**CREDENTIALS) as responses:
        for move in (MOVE, back):
            for step in STEPS:  # Each run resumes the previous, killed one.
                kill(move, step)
            operator.must(*move)
        # Each run reverses direction from where the previous one was killed.
        for step in ("for DNS to propagate", "tasks and changed Redis keys"):
            kill(MOVE, step)
            kill(back, step)
        kill(MOVE, "starting the")
        operator.must(*back)
    print(len(responses), "requests,", len(user.reminders), "tasks")
    assert [response for response in responses if response[1] != 200] == []
    user.soon(lambda: {*user.reminders} <= {*sent(operator)})
    assert sorted(sent(operator)) == sorted(user.reminders), "some were sent twice"


def test_the_moved_application_responds_as_before_without_the_old_servers(
    operator: Operator,
) -> None:
    user, file = User(operator), operator.checkout / STACK_FILE

    def behaviour() -> list[tuple[int, set[str]]]:
        responses = [*(user.request(host) for host in HOSTS), user.request(ADMIN, **CREDENTIALS)]
        responses += [
            user.request(APP, "GET", path, Cookie=session) for path in ("/me", "/api/health/")
        ]
        return [(a.status_code, a.headers.keys() & {*SECURITY_HEADERS}) for a in responses]

    session, outdated = user.request(APP, "POST", "/login").text, file.read_text()
    before, tasks = behaviour(), [user.request(APP, "POST", "/api/reminders?in=90s").text]
    assert [status for status, _ in before] == [200, 200, 401, 200, 200, 200, 200, 200]
    operator.must(*MOVE)
    assert users_are_at(operator) == {"new"}
    assert operator.changes() == {}
    operator.must(*OPS, "status")

    # A clone that has not pulled changes nothing.
    current = file.read_text()
    file.write_text(outdated)
    for typed in (UP, (*OPS, "deploy", "inherited", "--yes")):
        result = operator.run(*typed)
        assert (result.code != 0, "git pull" in result.text) == (True, True), result.text
    file.write_text(current)

    # `status` also checks the old cluster.
    in_the_old_cluster(operator, "scale", "deployment/worker", "--replicas=1")
    late = "redis-cli -a rehearsal@redis -n 2 HSET asynq:{late}:t:1 state pending"
    in_the_old_cluster(operator, "exec", "deployment/redis", "--", *late.split())
    status = operator.run(*OPS, "status")
    assert status.code == 1
    assert "worker: runs in the old cluster" in status.out
    assert "the old queue: has tasks" in status.out
    operator.must(*MOVE)
    operator.must(*OPS, "status")

    assert operator.rehearsal("lose", "old").code == 0
    tasks.append(user.request(APP, "POST", "/api/reminders").text)
    assert behaviour() == before
    user.soon(lambda: {*tasks} <= {*sent(operator)})
    assert [sent(operator).count(task) for task in tasks] == [1, 1]
    assert "the old cluster: unreachable" in operator.must(*OPS, "status")
    operator.must("pulumi", "config", "rm", "honeydue:move")
    assert "there is no old cluster" in operator.run(*MOVE).err
    operator.must("pulumi", "config", "set", "--path", "honeydue:dns.ssl", "strict")
    assert re.search(
        r"from flexible to strict, which also affects .*servers\.",
        operator.must("pulumi", "preview"),
    )
    file.write_text(current)


def test_moving_back_works_when_the_new_cluster_is_lost(operator: Operator) -> None:
    if operator.settings()["honeydue:move"]["users"] == "old":  # The previous test has not run.
        operator.must(*MOVE)
        assert operator.rehearsal("lose", "old").code == 0
    assert "--old-is-lost" in operator.run(*MOVE).err
    assert (
        "Traffic and workers are now on the new cluster" in operator.run(*MOVE, "--old-is-lost").out
    )
    assert operator.rehearsal("old").code == 0
    operator.must(*MOVE)
    operator.rehearsal("lose", "servers")
    result = operator.run(*MOVE, "--back")
    assert "queued tasks were not copied" in result.err, result.text
    user = User(operator)
    task = user.request(API, "POST", "/api/reminders").text
    user.soon(lambda: task in sent(operator))
