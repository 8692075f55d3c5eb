"""While an old cluster exists, no run of the program moves users or workers."""

from __future__ import annotations

import pytest
from cloudflare.types.dns.record_response import ARecord

from honeydue.clients.cloudflare import CREATED_BY, Cloudflare
from honeydue.clients.pulumi.state import State
from honeydue.errors import OpsError
from honeydue.moving import move_state
from tests.support import sample
from tests.support.program import rerun
from tests.support.recording import Recording

pytestmark = pytest.mark.usefixtures("vendors")

API, ADMIN = "api.myhoneydue.com", "admin.myhoneydue.com"


def move(users: str, worker: str) -> sample.Change:
    return sample.config("move", {"users": users, "worker": worker, "kubeconfig": "old.yaml"})


def dns(monkeypatch: pytest.MonkeyPatch, *, ours: list[str], theirs: list[str]) -> None:
    records = [ARecord.construct(name=name, comment=CREATED_BY) for name in ours]
    records += [ARecord.construct(name=name) for name in theirs]
    monkeypatch.setattr(Cloudflare, "records", lambda _: records)


def names(recording: Recording) -> set[str]:
    return {record.inputs["name"] for record in recording.all("DnsRecord")}


@pytest.mark.parametrize(("message", "ours"), [("old", API), ("new", f"standby-{API}")])
def test_settings_that_disagree_with_live_traffic_are_rejected(
    monkeypatch: pytest.MonkeyPatch, message: str, ours: str
) -> None:
    dns(monkeypatch, ours=[ours], theirs=[])
    with pytest.raises(OpsError, match="git pull"):
        rerun(monkeypatch, move(message, message))


def test_settings_from_the_middle_of_a_move_do_not_stop_the_worker(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    root = {"type": "pulumi:pulumi:Stack", "outputs": {"adminKubeconfig": "any"}}
    settings = sample.settings(move("new", "none"))
    monkeypatch.setattr(move_state, "shared_client", str)
    monkeypatch.setattr(move_state, "progress", lambda _: {"users": "new", "worker": "new"})
    with pytest.raises(OpsError, match="git pull"):
        move_state.read(settings, State([root]), from_history=False)
    assert move_state.read(settings, State([root]), from_history=True).stopped == []


def test_removing_the_setting_early_does_not_switch_traffic(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    dns(monkeypatch, ours=[f"standby-{API}"], theirs=[API])
    before = rerun(monkeypatch, move("old", "old"))
    with pytest.raises(OpsError, match="the old cluster still serves the traffic"):
        rerun(monkeypatch, state=before)


def test_a_host_that_is_added_later_waits_for_the_next_move(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    dns(monkeypatch, ours=[API], theirs=[ADMIN])
    declared = names(rerun(monkeypatch, move("new", "new")))
    assert declared == {API, f"standby-{ADMIN}", "myhoneydue.com"}
