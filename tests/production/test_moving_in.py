"""The first day: users of a production that was set up by hand move here (docs/moving-in.md)."""

from __future__ import annotations

import random
import re
from collections.abc import Iterator

import pytest

from tests.production.operator import OPS, STACK_FILE, Operator
from tests.production.user import User

pytestmark = [pytest.mark.cluster, pytest.mark.long]

API = "api.honeydue.test"
MOVE = (*OPS, "move", "--yes")
STEPS = {  # what `move` prints → the seconds that this step takes
    "users go to": 0.05,
    "the last ones follow": 2,
    "the worker ends": 3,
    "its queue is copied": 0.6,
    "worker starts": 0.3,
    "Pulumi's state follows": 12,
}


@pytest.fixture(autouse=True)
def _put_back() -> None:
    """These tests have a production of their own."""


@pytest.fixture(scope="module")
def mover(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Operator]:
    """An operator after steps 1 and 2 of the page."""
    operator = Operator.in_folder(tmp_path_factory.mktemp("moving"))
    # The stand-in knows a changed record at once, and the sample sends nothing at the full hour.
    for name, wait, none in (
        ("honeydue/cloudflare/zone.py", "EDGE_SECONDS: Final = 30", "EDGE_SECONDS: Final = 2"),
        ("ops/moving/command.py", "range(1, 55)", "range(60)"),
    ):
        file = operator.checkout / name
        file.write_text(file.read_text().replace(wait, none))
    try:
        answer = operator.rehearsal("old")
        assert answer.code == 0, answer.text
        operator.edit("honeydue:cluster", lambda old: {**old, "nodes": old["nodes"][:1]})
        operator.edit("honeydue:secrets", lambda _: {})
        said = operator.must(*OPS, "init", "--from", str(operator.home / "old/kubeconfig"))
        (operator.home / "init.log").write_text(said)
        operator.up()
        yield operator
    finally:
        operator.rehearsal("reset")


def users_are_at(operator: Operator) -> set[str]:
    user = User(operator)
    return {user.ask(API).headers.get("X-Cluster", "new") for _ in range(6)}


def test_the_new_pods_have_what_the_old_ones_run_with(mover: Operator) -> None:
    def read(path: str) -> str:
        return mover.must("kubectl", "-n", "honeydue", "exec", "deploy/api", "--", "cat", path)

    variables = dict(line.split("=", 1) for line in read("/proc/1/environ").split("\0")[:-1])
    assert variables["SECRET_KEY"] == "hYv1u8Zr5QkXw3Nq7TmB", "all are logged out"
    assert variables["HOOK_URL"] == "https://api.honeydue.test/hooks"
    assert "AAAA" in read(variables["APNS_AUTH_KEY_PATH"])
    settings, said = mover.settings(), (mover.home / "init.log").read_text()
    for name in ("SECRET_KEY", "POSTGRES_PASSWORD", "SMTP_PASS", "STRIPE_KEY"):
        assert variables[name] not in (mover.checkout / STACK_FILE).read_text() + said
    assert not {"POD_IP", "HOSTNAME", "REDIS_DB"} & settings["honeydue:secrets"].keys()
    for left_out in ("Deployment dozzle", "DB_MAX_OPEN_CONNS=25", "www.honeydue.test"):
        assert left_out in said
    assert mover.output("release") == "inherited", "`latest` is not built from the checkout"
    assert users_are_at(mover) == {"old"}


def test_production_is_not_moved_from_itself(mover: Operator) -> None:
    for way in ((), ("--back",)):
        answer = mover.run(*MOVE, *way, str(mover.home / "kubeconfig"))
        assert "does not open the old cluster" in answer.err


def test_thirty_killed_moves_lose_no_request_and_no_task(mover: Operator) -> None:
    user, dice = User(mover), random.Random(1)
    with user.asking_all_the_time() as answers:
        for number in range(30):
            to, step = ("new", "old")[number % 2], [*STEPS][number // 2 % len(STEPS)]
            move = (*MOVE, "--back") if to == "old" else MOVE
            mover.kill_at(step, *move, after=dice.uniform(0, STEPS[step]))
            up = ("pulumi", "up", "--yes", "--skip-preview")
            typed = dice.choice(
                [move, (*OPS, "status"), (*OPS, "repair", "--yes"), up, (*up, "-r")]
            )
            answer = mover.run(*typed)
            print(number, to, step, typed, answer.code, answer.text[-700:], flush=True)
            assert "Traceback" not in answer.text
            if "status" not in typed:
                assert users_are_at(mover) == {to}
            if typed == move:
                assert answer.code == 0
            elif "pulumi" not in typed and mover.settings()["honeydue:move"]["worker"] != to:
                assert "ops move" in answer.text
            if typed != move and dice.random() < 0.5:  # or the next move turns round half way
                mover.must(*move)
        assert "www.honeydue.test" in mover.must(*MOVE)
    print(len(answers), "requests,", len(user.reminders), "tasks")
    assert [each for each in answers if each[1] != 200] == []

    def sent() -> list[str]:
        return re.findall(r"sent (\S+)", (mover.home / "old/sent").read_text())

    user.soon(lambda: {*user.reminders} <= {*sent()})
    assert sorted(sent()) == sorted(user.reminders), "some were sent twice"
    assert user.ask("www.honeydue.test").status_code == 200
    assert f"https://{API}" in user.ask("admin.honeydue.test").text
    assert mover.changes() == {}


def test_the_last_step_names_the_hosts_that_the_zones_encryption_breaks(mover: Operator) -> None:
    file = mover.checkout / STACK_FILE
    before = file.read_text()
    mover.must("pulumi", "config", "rm", "honeydue:move")
    mover.must("pulumi", "config", "set", "--path", "honeydue:dns.ssl", "strict")
    said = mover.must("pulumi", "preview")
    file.write_text(before)
    assert re.search(r"from flexible to strict, also for .*www\.honeydue\.test", said)


def test_the_way_back_is_open_when_the_new_cluster_is_lost(mover: Operator) -> None:
    mover.must(*MOVE)
    mover.rehearsal("lose", "servers")
    answer = mover.run(*MOVE, "--back")
    assert "waiting tasks were not copied" in answer.err, answer.text
    user = User(mover)
    task = user.ask(API, "POST", "/api/reminders").text
    user.soon(lambda: task in (mover.home / "old/sent").read_text())
