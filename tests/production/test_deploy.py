"""Releases and settings on a whole production, with the real `pulumi up` waiting for real pods."""

from __future__ import annotations

import re
import time

import pytest

from tests.production.operator import OPS, Operator
from tests.production.user import User

pytestmark = [pytest.mark.cluster, pytest.mark.long]
SET = ("pulumi", "config", "set", "--path")


@pytest.mark.parametrize(("typed", "code"), [("y\n", 0), ("\x04", 3)])
def test_a_canary_gets_requests_until_it_is_accepted_or_rejected(
    operator: Operator, user: User, typed: str, code: int
) -> None:
    def pods() -> list[str]:
        words = ("get", "pods", "-l", "app.kubernetes.io/name=api", "--output=name")
        return [
            pod.split("-")[1] for pod in operator.must("kubectl", "-n", "honeydue", *words).split()
        ]

    before = operator.settings()["honeydue:release"]
    user.soon(lambda: len(pods()) == 3)
    old = pods()[0]
    operator.rehearsal("behave", "api", "ok", str(ord(typed[0])))
    with (
        user.asking_all_the_time() as answers,
        operator.terminal(*OPS, "deploy", "--canary", "-y") as at,
    ):
        at.wait_for("look again")
        while not re.search(r"new +[1-9]", at.wait_for("look again", typed="\n")):
            time.sleep(1)
        assert (len(pods()), pods().count(old)) == (4, 3)
        print(at.wait_for("Production runs", typed=typed))
        assert at.process.wait() == code
    assert {status for _, status in answers} == {200}
    assert (operator.settings()["honeydue:release"] == before) == bool(code)
    operator.must(*OPS, "status")
    assert operator.changes() == {}


def test_a_secret_that_was_set_by_hand_takes_a_new_token(operator: Operator) -> None:
    create = (
        "create secret docker-registry gitea-credentials --docker-username=a --docker-password=b"
    )
    by_hand = f"kubectl -n honeydue {create} --dry-run=client -o yaml | kubectl apply -f -"
    operator.must("sh", "-c", by_hand)
    operator.must(*SET, "--secret", "docker:registryAuth[0].password", typed="a-newer-token")
    operator.up()
    operator.must("pulumi", "preview", "--refresh", "--expect-no-changes")
