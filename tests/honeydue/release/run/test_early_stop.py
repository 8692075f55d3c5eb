"""When a rollback stops the bad pods, if the good ones queue for a migration lock."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

import httpx2
import pytest

from honeydue.clients.pulumi.state import ROOT
from honeydue.config.operation import NO_VERIFY, Deploy, Rollback
from honeydue.errors import OpsError
from honeydue.local.waiting import no_report
from honeydue.release.workloads import rollout
from honeydue.release.workloads.early_stop import QUIET_RATE, EarlyStop
from tests.support.fake_rollout import PATH, FakeRollout
from tests.support.program import cluster_with, rerun, run
from tests.support.sample import with_service

STOPPED: Final = "a ReplicaSet of api is scaled to 0"
LOCK_SECONDS: Final = 25


def rolling_back(monkeypatch: pytest.MonkeyPatch, rate: int) -> FakeRollout:
    """Return a cluster that has served `rate` requests a second, and now starts three good pods."""
    cluster = FakeRollout.with_api("good")
    cluster.own_the_clock(monkeypatch, rollout)
    cluster.api.apply("bad")
    rollout.wait(cluster, "api", no_report)
    cluster.requested_paths = [PATH] * rate
    for _ in range(60):
        rollout.time.sleep(1)
    cluster.lock_seconds = LOCK_SECONDS
    cluster.api.apply("good")
    rollout.start_all_pods(cluster, rollout.wait_until_observed(cluster, "api", no_report))
    return cluster


def follow(cluster: FakeRollout, early_stop: EarlyStop, seconds: int) -> list[tuple[int, int]]:
    """Poll each second. Return the numbers of ready good and bad pods, whenever they change."""
    states: list[tuple[int, int]] = []
    for _ in range(seconds):
        rollout.time.sleep(1)
        early_stop.check(rollout.wait_until_observed(cluster, "api", no_report))
        ready = [behaviour for behaviour, _ in cluster.api.ready_pods()]
        state = ready.count("good"), ready.count("bad")
        if state not in states[-1:]:
            states.append(state)
    return states


ONE_BY_ONE: Final = [(0, 3), (1, 3), (1, 2), (2, 2), (2, 1), (3, 1), (3, 0)]


@pytest.mark.parametrize("rate", [0, QUIET_RATE - 1])
def test_on_a_quiet_site_the_bad_pods_stop_once_one_good_pod_is_available(monkeypatch, rate):
    cluster = rolling_back(monkeypatch, rate)
    states = follow(cluster, EarlyStop(cluster, "api", no_report), 90)
    assert states == [(0, 3), (1, 3), (1, 0), (2, 0), (3, 0)], "being ready is not enough"


def test_on_a_busy_site_each_bad_pod_serves_until_its_replacement_is_available(monkeypatch):
    cluster, lines = rolling_back(monkeypatch, QUIET_RATE), []
    assert follow(cluster, EarlyStop(cluster, "api", lines.append), 90) == ONE_BY_ONE
    assert len(lines) == 1
    assert f"{QUIET_RATE} or more requests" in lines[0]


def test_one_unreadable_access_log_keeps_the_usual_order(monkeypatch):
    cluster = rolling_back(monkeypatch, 1)
    cluster.add_pod("traefik-2", "traefik", metadata={"namespace": "kube-system"})
    respond = cluster._object

    def fail_one_log(request, key, part, body):
        if (key[2], part) == ("traefik-2", "log"):
            return httpx2.Response(500, json={"kind": "Status", "message": "i/o timeout"})
        return respond(request, key, part, body)

    monkeypatch.setattr(cluster, "_object", fail_one_log)
    assert follow(cluster, EarlyStop(cluster, "api", no_report), 90) == ONE_BY_ONE


def test_if_the_first_good_pod_crashes_the_bad_pods_return_and_are_not_stopped_again(monkeypatch):
    cluster = rolling_back(monkeypatch, 1)
    early_stop = EarlyStop(cluster, "api", no_report)
    assert follow(cluster, early_stop, LOCK_SECONDS + 10)[-1] == (1, 0)

    cluster.api.make_new_pods("crashes")
    assert follow(cluster, early_stop, 4 * LOCK_SECONDS)[-1] == (0, 2)

    cluster.api.make_new_pods("good")
    assert follow(cluster, early_stop, 10)[-1] == (3, 0)
    assert cluster.timeline.count(STOPPED) == 1


def test_a_rollback_that_the_operator_has_paused_stops_no_pod(monkeypatch):
    cluster = rolling_back(monkeypatch, 1)
    cluster.api.change("kubectl", paused=True)
    assert follow(cluster, EarlyStop(cluster, "api", no_report), 40)[-1] == (1, 3)


@pytest.mark.usefixtures("vendors")
@pytest.mark.parametrize("failure", ["", pytest.param("crashes", marks=pytest.mark.gate), "stalls"])
def test_the_program_stops_pods_early_only_in_a_rollback_and_undoes_that_if_it_fails(
    monkeypatch, failure
):
    cluster = cluster_with(run())
    cluster.lock_seconds = 2 * LOCK_SECONDS
    deploy = Deploy(skipped=[NO_VERIFY])
    image = {"build": None, "image": f"registry.example.com/api@sha256:{'1' * 64}"}
    change = with_service("api", **image)
    second = rerun(monkeypatch, change, state=run(), operation=deploy, cluster=cluster)
    assert STOPPED not in cluster.timeline
    bad = cluster.api.image
    state = [replace(second.resources[0], type=ROOT, urn="", outputs=second.exports), *second]

    def roll_back() -> None:
        rerun(monkeypatch, state=state, operation=Rollback(revision=1), cluster=cluster)

    if not failure:
        roll_back()
        assert STOPPED in cluster.timeline
        assert bad not in cluster.api.running
        return
    if failure == "crashes":
        cluster.when[STOPPED] = lambda: cluster.api.make_new_pods("crashes")
    else:  # The first good pod stays healthy, but the second waits beyond the rollout's deadline.
        cluster.when["api is rolling out"] = lambda: setattr(cluster, "lock_seconds", 3600)
    with pytest.raises(OpsError, match="api: "):
        roll_back()
    assert STOPPED in cluster.timeline
    assert cluster.api.running[bad] == 2
