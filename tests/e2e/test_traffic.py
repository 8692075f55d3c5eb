"""Requests the public URLs of a rehearsal as users would. The pods are simulated."""

from __future__ import annotations

import pytest

from tests.support.actions import change
from tests.support.operator import Operator
from tests.support.user import User

pytestmark = [pytest.mark.cluster, pytest.mark.long]


def test_switching_the_ssl_mode_causes_no_downtime(user: User, operator: Operator) -> None:
    user.soon(lambda: user.statuses(9) == {200})
    with user.requesting_continuously() as responses:
        for mode in ("flexible", "strict"):
            operator.edit("honeydue:dns", lambda dns, mode=mode: {**dns, "ssl": mode})
            operator.up()
    assert [response for response in responses if response[1] != 200] == []


def rename(operator: Operator, new: str) -> None:
    change(operator, {"admin": {"hosts": [new]}})
    operator.up()


def test_a_renamed_host_works_until_it_has_no_record(user: User, operator: Operator) -> None:
    old, new = "admin.honeydue.test", "panel.honeydue.test"
    user.soon(lambda: user.statuses(host=old) == {200})
    with user.requesting_continuously() as responses:
        rename(operator, new)
        user.soon(lambda: user.request(old).status_code == 530)
    assert user.statuses(host=new) == {200}
    assert {status for who, status in responses if not who.endswith(old)} == {200}
    statuses = [status for who, status in responses if who.endswith(old)]
    # 523: only AAAA records remain, and the fake Cloudflare does not support IPv6.
    assert set(statuses) <= {200, 523, 530}
    assert statuses == sorted(statuses)
    rename(operator, "admin")
    user.soon(lambda: user.statuses(host=old) == {200})
