"""Taking dead nodes out of DNS neither empties it nor restores another dead node."""

import pytest

from honeydue.health.records import is_parked, node_of_record, renames_to_take_out
from honeydue.ops.vendors import dns
from tests.support.dns_records import record
from tests.support.fake_production import FakeProduction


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
