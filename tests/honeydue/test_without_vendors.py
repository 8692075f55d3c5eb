"""A run needs a vendor only when it changes something of that vendor's."""

from __future__ import annotations

from typing import Any

import pulumi
import pytest

from honeydue.config.operation import Restore
from honeydue.errors import OpsError
from rehearsal.clouds.cloudflare import FakeCloudflare, public
from tests.support import sample
from tests.support.hetzner_cloud import Running
from tests.support.program import rerun, run
from tests.support.recording import Recording
from tests.support.sample import BEFORE_THE_MOVE, EVERYTHING

pytestmark = [pytest.mark.gate, pytest.mark.usefixtures("vendors")]


@pytest.fixture
def warnings(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    logged: list[str] = []
    monkeypatch.setattr(pulumi.log, "warn", logged.append)
    return logged


def make_unavailable(hetzner: Running, cloudflare: FakeCloudflare) -> None:
    for app in (hetzner.cloud.app, cloudflare.app):
        app.refuse("unavailable", times=5000)


def inputs(recording: Recording) -> dict[str, Any]:
    return {
        resource.urn: {k: v for k, v in resource.inputs.items() if k not in resource.ignore_changes}
        for resource in recording
        if resource.name != "releases"
    }


@pytest.mark.parametrize("preview", [True, False])
def test_without_its_vendors_a_run_declares_the_same_and_warns_once_of_each(
    hetzner: Running,
    cloudflare: FakeCloudflare,
    monkeypatch: pytest.MonkeyPatch,
    warnings: list[str],
    preview: bool,
) -> None:
    monkeypatch.setattr(public, "IPV4_CIDRS", (*public.IPV4_CIDRS, "199.27.128.0/21"))
    before = rerun(monkeypatch, EVERYTHING)
    assert "199.27.128.0/21" in str(before.one("hcloud:index/firewall:Firewall").inputs)
    make_unavailable(hetzner, cloudflare)
    after = rerun(monkeypatch, EVERYTHING, preview=preview, state=before)
    assert inputs(after) == inputs(before)
    assert sorted("Hetzner" in warning for warning in warnings) == [False, True]


def test_during_a_move_a_run_that_switches_no_traffic_needs_no_cloudflare(
    hetzner: Running, cloudflare: FakeCloudflare, monkeypatch: pytest.MonkeyPatch
) -> None:
    before = rerun(monkeypatch, BEFORE_THE_MOVE)
    make_unavailable(hetzner, cloudflare)
    assert inputs(rerun(monkeypatch, BEFORE_THE_MOVE, state=before)) == inputs(before)


def test_no_server_is_created_while_hetzner_cannot_list_servers(
    hetzner: Running, cloudflare: FakeCloudflare, monkeypatch: pytest.MonkeyPatch
) -> None:
    before = rerun(monkeypatch)
    make_unavailable(hetzner, cloudflare)
    monkeypatch.setattr("honeydue.clients.hetzner.time.sleep", lambda _: None)
    names = [{"name": f"honeydue-{number}"} for number in range(1, 6)]
    with pytest.raises(OpsError, match="Hetzner"):
        rerun(monkeypatch, sample.config("cluster.nodes", names), state=before)


@pytest.mark.parametrize("preview", [True, False])
def test_a_rollback_calls_no_vendor_api(
    hetzner: Running, cloudflare: FakeCloudflare, monkeypatch: pytest.MonkeyPatch, preview: bool
) -> None:
    requests: list[object] = []
    states = [run(change) for change in (EVERYTHING, BEFORE_THE_MOVE)]
    for app in (hetzner.cloud.app, cloudflare.app):
        monkeypatch.setattr(app, "respond", requests.append)
    rollback = Restore(action="rollback", revision=1)
    for state in states:
        after = rerun(
            monkeypatch,
            sample.env("EMAIL_PORT", "2525"),
            preview=preview,
            state=state,
            operation=rollback,
        )
        for name in ("workloads-api", "infrastructure"):
            assert after.named(name).inputs == state.named(name).inputs, "the file does not count"
    assert requests == []
