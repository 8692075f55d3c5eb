"""Taking dead nodes out of DNS neither empties it nor restores another dead node."""

from collections.abc import Iterable
from unittest import mock

import pytest
from cloudflare.types.dns.record_response import ARecord

from honeydue.clients.cloudflare import CREATED_BY, Record, is_parked, node_of_record
from ops.vendors import dns
from tests.support.fake_production import FakeProduction


@pytest.mark.parametrize(("before", "after"), [("abc", "bc"), ("ac", "c"), ("a", "bc")])
def test_other_nodes_return_to_dns_only_if_it_would_be_empty(before: str, after: str) -> None:
    records = [
        ARecord.construct(
            name="api.test" if node in before else f"{node}.api.test",
            comment=f"{node}{CREATED_BY}prod",
        )
        for node in "abc"
    ]

    def serving() -> str:
        return "".join(node_of_record(record) for record in records if not is_parked(record))

    def rename(names: Iterable[tuple[Record, str]]) -> None:
        for record, name in names:
            record.name = name
        assert serving()

    stack = mock.Mock()
    stack.name = "prod"
    stack.settings.cloudflare.return_value = mock.Mock(records=lambda: records, rename=rename)
    dns.take_out(stack, ["a"], others=["b", "c"])
    assert serving() == after


def test_only_this_stacks_records_of_that_node_are_renamed(prod: FakeProduction) -> None:
    before = prod.snapshot()

    dns.set_parked(prod.stack, ["honeydue-2"], parked=True)

    assert prod.in_dns() == ["honeydue-1", "honeydue-3"]
    assert sum(record not in before["records"] for record in prod.snapshot()["records"]) == 1


def test_noting_a_rename_does_not_drop_pending_operations(prod: FakeProduction) -> None:
    prod.interrupt(prod.pulumi.named("honeydue-3"))
    dns.note_parked(prod.stack, ["honeydue-2"])
    assert prod.pulumi.pending
