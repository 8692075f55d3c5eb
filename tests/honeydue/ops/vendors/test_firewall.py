"""Test whom `ops` admits to the Kubernetes API, and that it keeps the other rules."""

from __future__ import annotations

from honeydue.ops.vendors.firewall import undeclared_rules
from tests.support.fake_production import DECLINED, LABELS, OWN_ADDRESS, FakeProduction


def test_one_address_is_added_for_one_port_and_the_other_rules_are_kept(
    prod: FakeProduction,
) -> None:
    before = prod.all("firewalls")["honeydue"]["rules"]
    prod.refuses("allow-ip 192.0.2.9", DECLINED, ["n"])

    for _ in range(2):
        assert prod.ops("allow-ip 192.0.2.9 --yes") == 0

    *kept, added = prod.all("firewalls")["honeydue"]["rules"]
    assert kept == before
    assert (added["port"], added["source_ips"]) == ("6443", ["192.0.2.9/32"])
    assert prod.setting("honeydue:operator.apiCidrs") == [f"{OWN_ADDRESS}/32", "192.0.2.9/32"]


def test_another_stacks_firewall_with_the_same_name_is_unchanged(prod: FakeProduction) -> None:
    id_ = prod.all("firewalls")["honeydue"]["id"]
    prod.clouds.request("PUT", f"/v1/firewalls/{id_}", labels=LABELS | {"stack": "other"})
    before = prod.all("firewalls")

    prod.ops("allow-ip 192.0.2.9 --yes")

    assert prod.all("firewalls") == before


def test_yes_does_not_admit_the_address_of_a_ci_runner(prod: FakeProduction) -> None:
    prod.deploy("bbbbbbb", "aaaaaaa")
    prod.change_address("192.0.2.9")

    prod.refuses("rollback --yes", "the firewall does not allow")
    prod.refuses("rollback --yes", "the firewall does not allow", ["n"])


def test_a_command_continues_once_the_operator_admits_a_new_home_address(
    prod: FakeProduction,
) -> None:
    prod.change_address("192.0.2.9")

    assert prod.ops("nodes list", typed=["y"]) == 0

    assert "honeydue-3" in prod.output
    assert prod.all("firewalls")["honeydue"]["rules"][-1]["source_ips"] == ["192.0.2.9/32"]
    assert prod.setting("honeydue:operator.apiCidrs") == [f"{OWN_ADDRESS}/32", "192.0.2.9/32"]


def test_status_reports_an_address_that_has_left_only_the_stack_file(prod: FakeProduction) -> None:
    original = prod.file.read_text()
    prod.ops("allow-ip 192.0.2.9 --yes")
    assert undeclared_rules(prod.stack) == []
    prod.file.write_text(original)
    prod.ops("status")
    fix = "fix    to revert manual changes: ops repair"
    assert f"tcp port 6443 is open to 192.0.2.9/32\n    {fix}" in prod.output
