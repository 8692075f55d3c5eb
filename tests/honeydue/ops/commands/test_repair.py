"""Test what `ops repair` does to the state, and when it runs an update."""

from __future__ import annotations

from typing import Any

from honeydue.clients.kubernetes.lock import read_holder
from honeydue.config.operation import Repair
from honeydue.ops.pulumi.backend import Exported
from honeydue.ops.vendors.state import complete_state, put
from honeydue.production.hetzner import outage
from honeydue.release.preflight.prepare import RunRequest
from tests.support import releases
from tests.support.fake_production import CONFIG, NODES, RECORD, FakeProduction

SERVER = {"urn": "urn:pulumi:prod::honeydue::hcloud:index/server:Server::honeydue-1", "inputs": {}}


def _after(old: dict[str, Any]) -> list[dict[str, Any]]:
    state = Exported('{"deployment": {}}')
    state["resources"] = [{**SERVER, **old}]
    put(state, {**SERVER, "id": "7"})
    return list(state["resources"])


def test_replaced_resource_is_marked_for_deletion_in_the_state() -> None:
    (only,) = _after({"id": "6", "pendingReplacement": True})
    assert only["id"] == "7"
    new, old = _after({"id": "6"})
    assert (new["id"], new.get("delete")) == ("7", None)
    assert (old["id"], old["delete"]) == ("6", True)


def test_traffic_is_not_routed_to_a_node_being_replaced(prod: FakeProduction) -> None:
    prod.add_config_map("node-maintenance", {"verb": "replace honeydue-2"})
    prod.refuses("repair --yes", "first: ops nodes replace honeydue-2")


def test_the_history_of_a_reconstructed_state_is_empty(prod: FakeProduction) -> None:
    prod.pulumi.declared, prod.pulumi.resources = prod.pulumi.resources, []
    complete_state(prod.stack, RunRequest())
    assert prod.pulumi.named("honeydue-1")
    assert prod.stack.history().revisions == []


def test_a_repair_replaces_a_server_only_with_its_own_consent(prod: FakeProduction) -> None:
    prod.pulumi.steps = [("replace", "hcloud:index/server:Server", "honeydue-1")]
    prod.refuses("repair --yes", "--allow-danger")

    assert prod.ops("repair --yes --allow-danger") == 0
    assert [update.operation for update in prod.pulumi.updates] == [Repair()]


def test_a_repair_leaves_a_lost_cluster_to_the_rebuild(prod: FakeProduction) -> None:
    prod.lose(*NODES)
    prod.refuses("repair --yes", "cannot recover this cluster")


def test_after_a_failed_first_up_only_the_state_is_repaired(prod: FakeProduction) -> None:
    """One server's order failed after Hetzner had accepted it, and another's response was lost."""
    empty = releases.Production()
    prod.set_history(empty.run(empty.plan(CONFIG), "times out").history)
    prod.pulumi.resources[0]["outputs"] = {}
    prod.pulumi.forget(outage.NODES, RECORD, "kubernetes:", "command:")
    prod.crash(*NODES)
    prod.lose("honeydue-2")
    prod.interrupt(prod.pulumi.named("honeydue-3"))
    servers = prod.all("servers")

    assert prod.ops("repair") == 0

    ids = [entry["id"] for entry in prod.pulumi.resources if entry["type"].endswith(":Server")]
    assert ids == [str(servers[name]["id"]) for name in ("honeydue-1", "honeydue-3")]
    assert (prod.pulumi.pending, prod.pulumi.updates, prod.all("servers")) == ([], [], servers)
    assert f"pulumi -C {prod.folder} up" in prod.output


def test_a_repair_says_that_nothing_was_changed_only_if_the_state_is_unchanged_too(
    prod: FakeProduction,
) -> None:
    prod.refuses("repair", "Nothing was changed", ["n"])

    prod.interrupt(prod.pulumi.named("honeydue-3"))
    assert prod.ops("repair", typed=["n"]) == 1
    assert not prod.pulumi.pending
    assert "nothing was changed" not in prod.output.lower()

    prod.lose("honeydue-2")
    prod.pulumi.steps = [("replace", "hcloud:index/server:Server", "honeydue-1")]
    assert prod.ops("repair --yes") == 1
    assert "nothing was changed" not in prod.output.lower()


def test_a_repair_holds_no_lock_at_its_prompt_and_notices_a_deploy(prod: FakeProduction) -> None:
    def deploy() -> None:
        assert read_holder(prod.cluster) is None
        prod.deploy("aaaaaaa", "bbbbbbb")

    assert prod.ops("repair", typed=["y"], meanwhile=deploy) == 1
    assert not prod.pulumi.updates


def test_a_damaged_maintenance_plan_is_refused(prod: FakeProduction) -> None:
    prod.add_config_map("node-maintenance", {"verb": "replace honeydue-2", "k3s": "damaged"})
    prod.park("honeydue-2")
    prod.power_off("honeydue-2")
    prod.refuses("repair --yes", "delete configmap node-maintenance")
