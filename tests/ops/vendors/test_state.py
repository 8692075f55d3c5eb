"""A sample of `make faults`, on Pulumi's real engine."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from honeydue.errors import OpsError
from ops.pulumi.engine import Engine
from ops.vendors.state import complete_state
from rehearsal.environment import STACK
from rehearsal.serve import control, place
from tests.support.lab import FAILURES, Lab

pytestmark = pytest.mark.long

KILLED, LOST_RESPONSE = FAILURES[1], FAILURES[4]


@pytest.fixture
def lab(tmp_path: Path) -> Iterator[Lab]:
    new_lab = Lab(tmp_path)
    with new_lab.serving():
        yield new_lab


@pytest.fixture
def deployed(lab: Lab) -> Lab:
    assert lab.up()[0] == 0
    return lab


def test_repair_does_not_adopt_a_foreign_resource_with_the_same_name(lab: Lab) -> None:
    theirs = {"name": "honeydue", "type": "spread", "labels": {"cluster": "other"}}
    url = f"{os.environ['HCLOUD_ENDPOINT']}/placement_groups"
    credentials = {"Authorization": "Bearer any"}
    record = httpx.post(url, json=theirs, headers=credentials).raise_for_status().json()
    with pytest.raises(OpsError, match="PlacementGroup nodes-spread cannot be created"):
        complete_state(lab.stack)
    assert not lab.stack.backend.export()["resources"]
    httpx.delete(f"{url}/{record['placement_group']['id']}", headers=credentials).raise_for_status()


def test_repair_recovers_from_a_kill_and_a_lost_response(lab: Lab) -> None:
    zone = "POST /zones//"
    lab.up_through(LOST_RESPONSE, only=("POST /networks", f"{zone}rulesets", "POST /certificates"))
    assert len(lab.hit) == 3
    lab.lose_a_node()
    lab.up_through(KILLED, only=("POST /servers",))


def test_repair_resumes_after_a_kill_at_any_step(
    deployed: Lab, monkeypatch: pytest.MonkeyPatch
) -> None:
    deployed.forget("hcloud:")
    refresh = Engine.refresh
    for times in range(2):
        left = iter([refresh] * times)
        monkeypatch.setattr(Engine, "refresh", lambda *a, left=left, **o: next(left)(*a, **o))
        with pytest.raises(StopIteration):  # killed
            complete_state(deployed.stack)
    monkeypatch.undo()
    complete_state(deployed.stack)
    assert not deployed.differences()
    assert not deployed.planned()


def test_repair_uses_the_configured_tokens_when_the_old_ones_are_revoked(deployed: Lab) -> None:
    for vendor, setting in (
        (deployed.hetzner, "hcloudToken"),
        (deployed.cloudflare, "cloudflareToken"),
    ):
        key = f"honeydue:{setting}"
        vendor.app.revoked.add(deployed.stack.settings.decrypted()[key])
        deployed.stack.settings.set(key, "n" * 64, secret=True)
    assert "unable to authenticate" in deployed.pulumi("refresh", "--yes", f"--stack={STACK}")[1]
    complete_state(deployed.stack)
    assert not deployed.differences()


@pytest.mark.parametrize("when", ["early", "late"])
def test_a_first_up_resumes_after_a_refused_order(lab: Lab, when: str) -> None:
    control(place(lab.home).hcloud, "PUT", f"/refuse-order/honeydue-1/{when}")
    assert lab.up()[0]
    if when == "late":
        assert len(lab.differences()) == 1
        code, output = lab.pulumi("preview", f"--stack={STACK}")
        assert (bool(code), "ops repair" in output) == (True, True), output
        complete_state(lab.stack)
    assert lab.up()[0] == 0
    servers = lab.hetzner.app.store.snapshot()["servers"].values()
    bootstraps = {one["name"]: "FOUNDER=true\n" in one["user_data"] for one in servers}
    assert bootstraps == {"honeydue-1": True, "honeydue-2": False, "honeydue-3": False}
    assert not lab.differences()
