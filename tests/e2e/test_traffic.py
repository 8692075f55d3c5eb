"""Requests the public URLs of a rehearsal as users would. The pods are simulated."""

from __future__ import annotations

import pytest

from tests.support.actions import change
from tests.support.operator import OPS, Operator
from tests.support.user import User

pytestmark = pytest.mark.cluster

HOSTS = {"api.honeydue.test": "api", "honeydue.test": "api", "admin.honeydue.test": "admin"}


def test_every_public_url_routes_to_the_pods_of_its_service(user: User) -> None:
    for host, service in HOSTS.items():
        user.soon(lambda host=host: user.statuses(6, host) == {200})  # type: ignore[misc]  # bound
        response = user.request(host).json()
        assert response["simulated"]
        assert response["pod"].startswith(f"{service}-")
        assert response["image"].startswith("sha256:")
    assert user.request("www.honeydue.test").status_code == 530
    user.soon(
        lambda: len({user.request("api.honeydue.test").json()["pod"] for _ in range(12)}) == 3
    )


@pytest.mark.long
def test_switching_the_ssl_mode_causes_no_downtime(user: User, operator: Operator) -> None:
    user.soon(lambda: user.statuses(9) == {200})
    with user.requesting_continuously() as responses:
        for mode in ("flexible", "strict"):
            operator.edit("honeydue:dns", lambda dns, mode=mode: {**dns, "ssl": mode})
            operator.up()
    assert [response for response in responses if response[1] != 200] == []


@pytest.mark.long
def test_valid_and_rejected_traefik_changes_cause_no_downtime(
    user: User, operator: Operator
) -> None:
    file = operator.checkout / "honeydue/kubernetes/traefik_values.py"
    settings = file.read_text()
    with user.requesting_continuously() as responses:
        file.write_text(settings.replace("256Mi", "512Mi", 1))  # Raise only the memory request.
        refused = operator.run("pulumi", "up", "--yes", "--skip-preview")
        assert "must be less than or equal to memory limit" in refused.text
        assert refused.code
        file.write_text(settings.replace("256Mi", "300Mi"))
        assert "ops nodes upgrade" in operator.up()
        operator.must(*OPS, "nodes", "upgrade", "--yes")
    assert [response for response in responses if response[1] != 200] == []
    assert "up to date" in operator.must(*OPS, "nodes", "upgrade", "--yes")


def rename(operator: Operator, new: str) -> None:
    change(operator, {"admin": {"hosts": [new]}})
    operator.up()


@pytest.mark.long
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
