"""When external services are down, each command either succeeds or fails without any change."""

from __future__ import annotations

import re
from typing import Final

import pytest

from tests.e2e.outages import FAKES, PARTIES, unreachable
from tests.support.actions import SET
from tests.support.operator import OPS, Operator
from tests.support.user import User

pytestmark = [pytest.mark.cluster, pytest.mark.long]

NEW_KEYS: Final = ("rebuild", "--new-keys", "--yes", "--stack=rehearsal")


def everything(operator: Operator) -> object:
    """Return a snapshot of the state that a rejected command must not change."""
    pods = operator.must("kubectl", "-n", "honeydue", "get", "pods", "--output=name")
    state = operator.must("pulumi", "stack", "export").partition('"resources"')[2]
    return operator.servers(), operator.fake_state("cloudflare"), pods, len(state)


def refuses(operator: Operator, shell: dict[str, str], *command: str) -> None:
    before = everything(operator)
    result = operator.run(*OPS, *command, **shell)
    print(result.text)
    assert result.code == 1
    assert re.fullmatch(r"error: .*\n(  fix: .*\n)?", result.err)
    assert "fix: " in result.text
    assert everything(operator) == before


def variable(operator: Operator) -> str:
    query = "--output=jsonpath={.spec.template.spec.containers[0].env[?(@.name=='TRIAL')].value}"
    return operator.must("kubectl", "-n", "honeydue", "get", "deploy/admin", query)


def test_status_a_variable_change_and_a_rollback_need_no_vendor(
    operator: Operator, user: User
) -> None:
    user.soon(lambda: operator.run(*OPS, "status").code == 0)
    with unreachable(operator, *PARTIES) as shell:
        operator.must(*OPS, "status", **shell)
        operator.must(*SET, "honeydue:services.admin.environment.TRIAL", "on")
        output = operator.must(
            *OPS, "deploy", operator.settings()["honeydue:release"], "-y", **shell
        )
        assert variable(operator) == "on"
        for vendor in FAKES:
            assert sum(vendor in line for line in output.splitlines()) == 1, output
        operator.must(*OPS, "rollback", "--yes", **shell)
        assert variable(operator) == ""
    assert operator.changes() == {}


def test_a_change_that_needs_a_vendor_is_rejected_but_allows_a_rollback(operator: Operator) -> None:
    file = operator.checkout / "Pulumi.rehearsal.yaml"
    before = file.read_text()
    operator.behave("admin", "ok", "61")
    operator.must(*OPS, "deploy", "--yes")
    deployed = file.read_text()
    of_hetzner = ("honeydue:operator.sshCidrs[0]", "198.51.100.7/32")
    of_cloudflare = ("honeydue:services.api.hosts[2]", "new")
    with unreachable(operator, *PARTIES) as shell:
        for setting in (of_hetzner, of_cloudflare):
            file.write_text(deployed)
            operator.must(*SET, *setting)
            refuses(operator, shell, "deploy", "--yes")
        operator.edit("honeydue:dns", lambda dns: {**dns, "ssl": "flexible"})
        more = [{"name": f"honeydue-{number}"} for number in range(1, 6)]
        operator.edit("honeydue:cluster", lambda cluster: {**cluster, "nodes": more})
        operator.must(*OPS, "rollback", "--yes", **shell)
    assert operator.settings()["honeydue:cluster"]["nodes"] == more
    file.write_text(before)
    assert operator.changes() == {}


def test_failed_deploy_rolls_back_without_vendors(operator: Operator) -> None:
    operator.behave("api", "crashes")
    with unreachable(operator, *FAKES, "the bucket") as shell:
        result = operator.run(*OPS, "deploy", "--yes", **shell)
    operator.behave("api", "ok")
    assert result.code == 3, result.text
    assert "| panic: this commit crashes" in result.text
    assert len(result.text.splitlines()) <= 38, "it fits on a screen, with a warning per vendor"
    assert operator.changes() == {}


def test_a_rollback_that_restores_a_host_requires_cloudflare(
    operator: Operator, user: User
) -> None:
    operator.must("pulumi", "config", "rm", "--path", "honeydue:services.api.hosts[1]")
    operator.up()
    with unreachable(operator, *PARTIES) as shell:
        result = operator.run(*OPS, "rollback", "--yes", **shell)
    print(result.text)
    assert result.code == 1
    assert "Cloudflare must be reachable" in result.out
    operator.must(*OPS, "rollback", "--yes")
    user.soon(lambda: user.statuses(host="honeydue.test") == {200})
    assert operator.changes() == {}


@pytest.mark.parametrize("party", ["Hetzner", "Cloudflare", "the registry", "K3s's servers"])
def test_no_server_is_reinstalled_while_a_dependency_of_a_new_one_is_down(
    operator: Operator, party: str
) -> None:
    with unreachable(operator, party) as shell:
        refuses(operator, shell, *NEW_KEYS)


def test_new_keys_need_neither_the_bucket_nor_docker(operator: Operator) -> None:
    before = operator.servers()
    with unreachable(operator, "the bucket", "Docker") as shell:
        operator.must(*OPS, *NEW_KEYS, **shell)
    assert operator.new_since(before) == set()
