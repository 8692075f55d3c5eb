"""Test that a rebuild says what is lost, and whether it will erase a disk, before it asks."""

from __future__ import annotations

from honeydue.clients.pulumi.state import ROOT
from honeydue.production.hetzner import outage
from tests.support.fake_production import NODES, SERVER, FakeProduction


def test_a_rebuild_that_only_orders_servers_erases_nothing(prod: FakeProduction) -> None:
    prod.lose(*NODES)
    prod.changes_nothing("rebuild", typed=["n"])
    assert "No disk will be erased. Rebuild?" in prod.output


def test_a_rebuild_names_the_disks_that_it_erases(prod: FakeProduction) -> None:
    prod.changes_nothing("rebuild --new-keys --allow-danger", typed=["no"])
    assert f"Everything on the disks of {', '.join(NODES)} will be erased." in prod.output


def test_servers_that_the_state_never_had_are_reported_as_missing(prod: FakeProduction) -> None:
    """A `pulumi up` of version 5.1 on a lost state has left new keys, but no server."""
    prod.lose(*NODES)
    prod.pulumi.forget(SERVER, "kubernetes:", "pulumi:index:Stash")
    for entry in prod.pulumi.resources:
        if entry["type"] in (ROOT, outage.NODES):
            entry["outputs"] = {}
    prod.ops("rebuild --dry-run")
    assert f"Hetzner has no server for {', '.join(NODES)}" in prod.output
