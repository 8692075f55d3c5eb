"""Test what a deploy does with the pending operations of a killed run."""

from __future__ import annotations

from tests.support.fake_production import FakeProduction


def test_a_server_whose_order_was_interrupted_is_not_forgotten(prod: FakeProduction) -> None:
    server = prod.pulumi.named("honeydue-3")
    prod.interrupt(server)

    assert prod.ops("deploy --settings-only --yes") == 0

    (update,) = prod.pulumi.updates
    assert server["id"] in [entry.get("id") for entry in update.resources]
