"""Taking dead nodes out of DNS neither empties it nor restores another dead node."""

import pytest

from honeydue.health.records import is_parked, node_of_record, renames_to_take_out
from honeydue.ops.vendors import dns
from tests.support.dns_records import record
from tests.support.fake_production import HOST, FakeProduction


@pytest.mark.parametrize(("before", "after"), [("abc", "bc"), ("ac", "c"), ("a", "bc")])
def test_other_nodes_return_to_dns_only_if_it_would_be_empty(before: str, after: str) -> None:
    records = [record(node, is_public=node in before) for node in "abc"]
    for renamed, name in renames_to_take_out(records, ["a"], ["b", "c"]):
        renamed.name = name
        assert not all(map(is_parked, records))
    assert "".join(node_of_record(item) for item in records if not is_parked(item)) == after


def test_only_this_stacks_records_of_that_node_are_renamed(prod: FakeProduction) -> None:
    before = prod.snapshot()

    dns.take_out(prod.stack, ["honeydue-2"], ["honeydue-1"])

    assert prod.in_dns() == ["honeydue-1", "honeydue-3"]
    assert sum(record not in before["records"] for record in prod.snapshot()["records"]) == 1


IMPOSTOR = f"honeydue-1.{HOST}", "192.0.2.99", "honeydue-1, made by Pulumi stack prod"


def name_of_the_impostor(prod: FakeProduction) -> str:
    (name,) = (item["name"] for item in prod.snapshot()["records"] if item["content"] in IMPOSTOR)
    return str(name)


@pytest.mark.parametrize("node", ["honeydue-1", "honeydue-2"])
def test_a_record_with_our_comment_and_another_address_is_never_made_public(
    prod: FakeProduction, node: str
) -> None:
    prod.clouds.add_record(*IMPOSTOR)
    prod.run(f"nodes restart {node} --yes")
    assert name_of_the_impostor(prod) == IMPOSTOR[0]


def test_it_is_not_made_public_in_place_of_dead_nodes_either(prod: FakeProduction) -> None:
    prod.park("honeydue-1")
    prod.clouds.add_record(*IMPOSTOR)

    dns.take_out(prod.stack, ["honeydue-2", "honeydue-3"], ["honeydue-1"])

    assert (prod.in_dns(), name_of_the_impostor(prod)) == (["honeydue-1"], IMPOSTOR[0])


def test_status_reports_it(prod: FakeProduction) -> None:
    prod.clouds.add_record(*IMPOSTOR)
    (finding,) = (found for found in prod.findings() if found["about"] == "DNS")
    assert "192.0.2.99" in finding["message"]
