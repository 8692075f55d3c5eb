"""Test repairs of Pulumi's state. The last two tests use the real engine and inject faults."""

from __future__ import annotations

import copy
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from honeydue.errors import OpsError
from honeydue.ops.pulumi.backend import Exported
from honeydue.ops.vendors.state import complete_state, forget
from honeydue.release.preflight.prepare import RunRequest
from rehearsal.environment import STACK
from rehearsal.serve import control, place
from tests.support import sampling
from tests.support.fake_production import (
    CLOUDFLARE,
    HETZNER,
    LABELS,
    SECRETS,
    SERVER,
    FakeProduction,
)
from tests.support.fake_pulumi import resource, secure, urn
from tests.support.lab import FAILURES, Failure, Lab

KILLED = FAILURES[1]
VENDORS = ("hcloud:", "cloudflare:")


def ids(resources: list[dict[str, Any]]) -> list[tuple[str, str]]:
    return sorted(
        (entry["urn"], entry["id"]) for entry in resources if entry["type"].startswith(VENDORS)
    )


def declare_the_state(prod: FakeProduction) -> None:
    """Make the program declare the resources that the state has now."""
    for entry in copy.deepcopy(prod.pulumi.resources):
        entry.pop("id", None)
        prod.pulumi.declared.append(entry | {"outputs": {}})


def test_a_repair_replaces_revoked_tokens_and_stores_the_new_ones_encrypted(
    prod: FakeProduction,
) -> None:
    hcloud, cloudflare = "h" * 64, "c" * 40
    prod.edit(
        {"honeydue:hcloudToken": secure(hcloud), "honeydue:cloudflareToken": secure(cloudflare)}
    )

    complete_state(prod.stack, RunRequest())

    for side in ("inputs", "outputs"):
        assert prod.pulumi.named("hcloud")[side] == {"token": hcloud}
        assert prod.pulumi.named("cloudflare")[side] == {"apiToken": cloudflare}
    assert not prod.plaintext(hcloud, cloudflare, *SECRETS.values())


@pytest.mark.parametrize(
    ("down", "refreshed"),
    [([], {"hcloud", "cloudflare"}), ([HETZNER], {"cloudflare"}), ([HETZNER, CLOUDFLARE], set())],
)
def test_a_repair_refreshes_only_the_vendors_that_respond(
    prod: FakeProduction, down: list[str], refreshed: set[str]
) -> None:
    for host in down:
        del prod.network.apps[host]
    before = [entry["urn"] for entry in prod.pulumi.resources]

    complete_state(prod.stack, RunRequest())

    assert {type_.partition(":")[0] for type_ in prod.pulumi.refreshed} == refreshed
    assert [entry["urn"] for entry in prod.pulumi.resources] == before


def test_a_pending_order_is_kept_until_hetzner_can_be_queried(prod: FakeProduction) -> None:
    complete = ids(prod.pulumi.resources)
    prod.interrupt(prod.pulumi.named("honeydue-3"))
    hetzner = prod.network.apps.pop(HETZNER)
    with pytest.raises(OpsError):
        complete_state(prod.stack, RunRequest())
    assert prod.pulumi.pending

    prod.network.apps[HETZNER] = hetzner
    complete_state(prod.stack, RunRequest())

    assert (ids(prod.pulumi.resources), prod.pulumi.pending) == (complete, [])


def test_a_lost_state_is_reconstructed_although_the_first_repair_is_killed(
    prod: FakeProduction,
) -> None:
    before = prod.snapshot()
    complete, exists = ids(prod.pulumi.resources), prod.pulumi.exists
    declare_the_state(prod)
    prod.pulumi.resources = []

    def killed(_: object) -> bool:
        raise KeyboardInterrupt

    prod.pulumi.exists = killed
    with pytest.raises(KeyboardInterrupt):
        complete_state(prod.stack, RunRequest())
    prod.pulumi.exists = exists
    complete_state(prod.stack, RunRequest())

    assert ids(prod.pulumi.resources) == complete
    assert not [
        entry for entry in prod.pulumi.resources if entry["type"].startswith(("tls:", "random:"))
    ]
    assert prod.snapshot() | {"state": None} == before | {"state": None}
    assert not prod.plaintext(*SECRETS.values())


def test_a_strangers_server_with_the_same_name_is_not_adopted(prod: FakeProduction) -> None:
    before = ids(prod.pulumi.resources)
    prod.pulumi.declared = [resource(SERVER, "new", {"name": "of-another-stack", "labels": LABELS})]

    with pytest.raises(OpsError, match="stack=prod"):
        complete_state(prod.stack, RunRequest())

    assert ids(prod.pulumi.resources) == before


def test_a_server_that_is_in_the_state_is_not_adopted_under_a_second_name(
    prod: FakeProduction,
) -> None:
    """Pulumi would delete it under its first name."""
    before = ids(prod.pulumi.resources)
    prod.pulumi.declared = [resource(SERVER, "renamed", {"name": "honeydue-1", "labels": LABELS})]

    complete_state(prod.stack, RunRequest())

    assert ids(prod.pulumi.resources) == before


def test_a_resource_is_not_looked_up_by_a_name_that_is_still_unknown(prod: FakeProduction) -> None:
    before = ids(prod.pulumi.resources)
    suffix = resource("random:index/randomId:RandomId", "suffix")
    sources = {"name": [suffix["urn"]]}
    server = resource(SERVER, "new", {"labels": LABELS}, propertyDependencies=sources)
    prod.pulumi.declared = [suffix, server]
    prod.clouds.add_server("unknown", LABELS)

    complete_state(prod.stack, RunRequest())

    assert ids(prod.pulumi.resources) == before


def test_only_the_selected_resources_and_those_deleted_with_them_are_forgotten() -> None:
    state = Exported('{"deployment": {}}')
    server = urn(SERVER, "node-1")
    state["resources"] = [
        resource(SERVER, "node-1"),
        resource(SERVER, "node-10"),
        resource(SERVER, "other-node-1"),
        resource("tls:Key", "key"),
        resource("honeydue:tls:Keys", "keys"),
        resource("command:Command", "drain", deletedWith=server),
        resource("command:Command", "wait", dependencies=[server, urn(SERVER, "node-10")]),
    ]

    forget(state, "tls:", names=["node-1"])

    names = [entry["urn"].rpartition("::")[2] for entry in state["resources"]]
    assert names == ["node-10", "other-node-1", "keys", "wait"]
    assert state["resources"][-1]["dependencies"] == [urn(SERVER, "node-10")]


# With the real engine


@pytest.fixture
def lab(tmp_path: Path) -> Iterator[Lab]:
    new_lab = Lab(tmp_path)
    with new_lab.serving():
        yield new_lab


@pytest.mark.gate
@pytest.mark.sampled
@pytest.mark.parametrize("failure", sampling.cases(FAILURES, 1), ids=lambda failure: failure.name)
def test_repair_recovers_from_a_failure_at_any_step(lab: Lab, failure: Failure) -> None:
    """A sweep injects every failure at every kind of step. A kill during an order always runs."""
    lab.up_through(failure, at=sampling.includes)
    assert lab.hit
    lab.lose_a_node()
    lab.up_through(KILLED, at=lambda step: step == "POST /servers")
    assert lab.hit


@pytest.mark.gate
@pytest.mark.sampled
@sampling.only_in_a_sweep
def test_a_first_up_resumes_after_an_order_that_failed_late(lab: Lab) -> None:
    control(place(lab.home).hcloud, "PUT", "/refuse-order/honeydue-1/late")
    assert lab.up()[0]
    assert len(lab.differences()) == 1
    code, output = lab.pulumi("preview", f"--stack={STACK}")
    assert (bool(code), "ops repair" in output) == (True, True), output
    complete_state(lab.stack, RunRequest())
    assert lab.up()[0] == 0
    servers = lab.hetzner.app.store.snapshot()["servers"].values()
    bootstraps = {server["name"]: "FOUNDER=true\n" in server["user_data"] for server in servers}
    assert bootstraps == {"honeydue-1": True, "honeydue-2": False, "honeydue-3": False}
    assert not lab.differences()
