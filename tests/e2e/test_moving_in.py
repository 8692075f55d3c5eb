"""Moves traffic from a manually built cluster to this stack, following docs/moving-in.md."""

from __future__ import annotations

import random
import re
from base64 import b64encode
from collections.abc import Iterator

import pytest

from ops.moving.behaviour import SECURITY_HEADERS
from tests.support.operator import OPS, STACK_FILE, Operator
from tests.support.user import User

pytestmark = [pytest.mark.cluster, pytest.mark.long]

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


@pytest.fixture(autouse=True)
def _restore_after_failure() -> None:
    """These tests have their own production."""


@pytest.fixture(scope="module")
def mover(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Operator]:
    """Yield an operator after steps 1 and 2. The tokens are already set, so `init` prompts once."""
    operator = Operator.in_folder(tmp_path_factory.mktemp("moving"))
    # Skip two waits: fake DNS updates instantly, and the sample has no tasks on the hour.
    for name, wait, none in (
        ("honeydue/config/timeouts.py", "EDGE_SECONDS: Final = 30", "EDGE_SECONDS: Final = 2"),
        ("ops/moving/command.py", "range(1, 55)", "range(60)"),
    ):
        file = operator.checkout / name
        file.write_text(file.read_text().replace(wait, none))
    try:
        result = operator.rehearsal("old")
        assert result.code == 0, result.text
        operator.edit("honeydue:cluster", lambda old: {**old, "nodes": old["nodes"][:1]})
        operator.edit("honeydue:secrets", lambda _: {})
        old = operator.home / "old"
        output = operator.must(*OPS, "init", "--from", f"{old}/kubeconfig", typed=f"{old}/web\n")
        (operator.home / "init.log").write_text(output)
        operator.up()
        yield operator
    finally:
        operator.rehearsal("reset")


def users_are_at(operator: Operator) -> set[str]:
    user = User(operator)
    return {user.request(host).headers.get("X-Cluster", "new") for host in HOSTS}


def sent(operator: Operator) -> list[str]:
    return re.findall(r"sent (\S+)", (operator.home / "old/sent").read_text())


def in_the_old_cluster(operator: Operator, *words: str) -> str:
    kubeconfig = f"--kubeconfig={operator.home}/old/kubeconfig"
    return operator.must("kubectl", kubeconfig, "--namespace=honeydue", *words)


def test_the_new_pods_get_the_configuration_of_the_old_ones(mover: Operator) -> None:
    def read(service: str, path: str) -> str:
        return mover.must(
            "kubectl", "-n", "honeydue", "exec", f"deploy/{service}", "--", "cat", path
        )

    lines = read("api", "/proc/1/environ").split("\0")[:-1]
    variables = dict(line.split("=", 1) for line in lines)
    assert read("api", "/etc/honeydue/secrets/SECRET_KEY") == "hYv1u8Zr5QkXw3Nq7TmB"
    assert "SECRET_KEY" not in variables
    assert variables["HOOK_URL"] == "https://api.honeydue.test/hooks"
    assert "AAAA" in read("api", variables["APNS_AUTH_KEY_PATH"])
    output = (mover.home / "init.log").read_text()
    plaintext = (mover.checkout / STACK_FILE).read_text() + output
    for secret in ("hYv1u8Zr5Qk", "-in-a-configmap", "rehearsal%40", "metrics-token", "{SHA}"):
        assert secret not in plaintext
    services = mover.settings()["honeydue:services"]
    assert {*services} == {"api", "admin", "web", "worker", "vmagent", "cleanup"}
    assert services["api"]["preDeploy"]["command"] == ["migrate", "up"]
    assert (mover.home / "old/sent").read_text().count("ran migrate up") == 2
    assert re.findall(r"(?m)^    (\w+ \S+) ", output.partition("Not imported from")[2])[:3] == [
        *("Deployment worker", "PersistentVolumeClaim redis-data", "Schedule volumes")
    ]
    assert mover.revisions()[0]["commits"]["api"] == "inherited", (
        "`latest` is not built from the checkout"
    )
    assert users_are_at(mover) == {"old"}


def test_move_rejects_the_new_cluster_as_the_old_one(mover: Operator) -> None:
    for direction in ((), ("--back",)):
        result = mover.run(*MOVE, *direction, str(mover.home / "kubeconfig"))
        assert "cannot access the old cluster" in result.err


def test_each_response_difference_blocks_the_move_until_accepted(mover: Operator) -> None:
    file = mover.checkout / STACK_FILE
    before = file.read_text()
    api = mover.settings()["honeydue:services"]["api"]
    without = {"api": {**api, "hosts": ["api", "@"]}}
    mover.edit(
        "honeydue:services", lambda t: t | without | {"admin": {**t["admin"], "middlewares": []}}
    )
    mover.up()
    refused = mover.run(*MOVE)
    assert refused.code == 1
    assert "the middleware admin-auth of the route" in refused.out
    lines = dict(re.findall(r"(?m)^    (\w{6})  (\S+ +.*)$", refused.err))
    assert [" ".join(line.split()) for line in lines.values()] == [
        f"{ADMIN}/ returns 200 instead of 401",
        "www.honeydue.test/ returns 404 instead of 200",
    ]
    still = mover.run(*MOVE, "--accept", [*lines][1])
    assert (still.code, ADMIN in still.err, "www" in still.err) == (1, True, False)
    assert users_are_at(mover) == {"old"}
    file.write_text(before)
    mover.up()


def test_killed_moves_lose_no_request_and_no_task(mover: Operator) -> None:
    user = User(mover)
    dice = random.Random(1)
    back = (*MOVE, "--back")

    def kill(move: tuple[str, ...], step: str) -> None:
        """Kill the move during this step, then run a different command."""
        mover.kill_at(step, *move, after=dice.uniform(0, STEPS[step]))
        before = users_are_at(mover)
        typed = dice.choice([(*OPS, "status"), (*OPS, "repair", "--yes"), UP, (*UP, "-r")])
        result = mover.run(*typed)
        print(move, step, typed, result.code, result.text[-700:], flush=True)
        assert "Traceback" not in result.text
        assert users_are_at(mover) == before, "only `move` moves users"
        section = mover.settings()["honeydue:move"]
        if "pulumi" not in typed and section["users"] != section["worker"]:
            assert "ops move" in result.text

    with user.requesting_continuously(**CREDENTIALS) as responses:
        for move in (MOVE, back):
            for step in STEPS:  # Each run resumes the previous, killed one.
                kill(move, step)
            mover.must(*move)
        # Each run reverses direction from where the previous one was killed.
        for step in ("for DNS to propagate", "tasks and changed Redis keys"):
            kill(MOVE, step)
            kill(back, step)
        kill(MOVE, "starting the")
        mover.must(*back)
    print(len(responses), "requests,", len(user.reminders), "tasks")
    assert [response for response in responses if response[1] != 200] == []
    user.soon(lambda: {*user.reminders} <= {*sent(mover)})
    assert sorted(sent(mover)) == sorted(user.reminders), "some were sent twice"


def test_the_moved_application_responds_as_before_without_the_old_servers(
    mover: Operator,
) -> None:
    user, file = User(mover), mover.checkout / STACK_FILE

    def behaviour() -> list[tuple[int, set[str]]]:
        responses = [*(user.request(host) for host in HOSTS), user.request(ADMIN, **CREDENTIALS)]
        responses += [
            user.request(APP, "GET", path, Cookie=session) for path in ("/me", "/api/health/")
        ]
        return [(a.status_code, a.headers.keys() & {*SECURITY_HEADERS}) for a in responses]

    session, outdated = user.request(APP, "POST", "/login").text, file.read_text()
    before, tasks = behaviour(), [user.request(APP, "POST", "/api/reminders?in=90s").text]
    assert [status for status, _ in before] == [200, 200, 401, 200, 200, 200, 200, 200]
    mover.must(*MOVE)
    assert users_are_at(mover) == {"new"}
    assert mover.changes() == {}
    mover.must(*OPS, "status")

    # A clone that has not pulled changes nothing.
    current = file.read_text()
    file.write_text(outdated)
    for typed in (UP, (*OPS, "deploy", "inherited", "--yes")):
        result = mover.run(*typed)
        assert (result.code != 0, "git pull" in result.text) == (True, True), result.text
    file.write_text(current)

    # `status` also checks the old cluster.
    in_the_old_cluster(mover, "scale", "deployment/worker", "--replicas=1")
    late = "redis-cli -a rehearsal@redis -n 2 HSET asynq:{late}:t:1 state pending"
    in_the_old_cluster(mover, "exec", "deployment/redis", "--", *late.split())
    status = mover.run(*OPS, "status")
    assert status.code == 1
    assert "worker: runs in the old cluster" in status.out
    assert "the old queue: has tasks" in status.out
    mover.must(*MOVE)
    mover.must(*OPS, "status")

    assert mover.rehearsal("lose", "old").code == 0
    tasks.append(user.request(APP, "POST", "/api/reminders").text)
    assert behaviour() == before
    user.soon(lambda: {*tasks} <= {*sent(mover)})
    assert [sent(mover).count(task) for task in tasks] == [1, 1]
    assert "the old cluster: unreachable" in mover.must(*OPS, "status")
    mover.must("pulumi", "config", "rm", "honeydue:move")
    assert "there is no old cluster" in mover.run(*MOVE).err
    mover.must("pulumi", "config", "set", "--path", "honeydue:dns.ssl", "strict")
    assert re.search(
        r"from flexible to strict, which also affects .*servers\.", mover.must("pulumi", "preview")
    )
    file.write_text(current)


def test_moving_back_works_when_the_new_cluster_is_lost(mover: Operator) -> None:
    assert "--old-is-lost" in mover.run(*MOVE).err
    assert "Traffic and workers are now on the new cluster" in mover.run(*MOVE, "--old-is-lost").out
    assert mover.rehearsal("old").code == 0
    mover.must(*MOVE)
    mover.rehearsal("lose", "servers")
    result = mover.run(*MOVE, "--back")
    assert "queued tasks were not copied" in result.err, result.text
    user = User(mover)
    task = user.request(API, "POST", "/api/reminders").text
    user.soon(lambda: task in sent(mover))
