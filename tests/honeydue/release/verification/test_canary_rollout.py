"""How a canary pauses, resumes and undoes a rollout. test_comparison.py tests its statistics."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final

import httpx
import pytest
from lightkube.resources.apps_v1 import Deployment

from honeydue.application import rollout
from honeydue.diagnostics.diagnosis import Kind, Objects, diagnose
from honeydue.errors import OpsError, ReleaseError
from honeydue.local.waiting import no_report
from honeydue.release.planning.plan import Plan
from honeydue.release.verification import canary, canary_probe, observation
from honeydue.release.verification.observation import Verification
from tests.support.fake_rollout import LOG, PATH, FakeRollout
from tests.support.releases import FIRST, after, edited

RELEASE: Final = edited(FIRST, {"release": "bbbbbbb", "verifySeconds": "5"})
Simulate = Callable[..., FakeRollout]


@pytest.fixture
def simulate(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Simulate:
    def simulated(image: str = "old", replicas: int = 3) -> FakeRollout:
        cluster = FakeRollout(image, replicas)
        cluster.own_the_clock(monkeypatch, rollout, canary, observation)
        return cluster

    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    for module in (rollout, canary):
        monkeypatch.setattr(module, "POLL_SECONDS", 3)
    return simulated


def deploy(cluster: FakeRollout, image: str, plan: Plan | None = None) -> None:
    plan = plan or after({}).plan(RELEASE)
    verification = Verification(cluster, plan, plan.release.hosts)
    verification.start(no_report)
    cluster.apply(image)
    verification.roll_out("api", no_report)


def kinds_of_findings(cluster: FakeRollout) -> list[Kind]:
    return [finding.kind for finding in diagnose(Objects(deployments=cluster.all(Deployment)))]


@pytest.mark.parametrize(("image", "replicas"), [("answers-401", 3), ("answers-500", 1)])
def test_a_rejected_canary_is_removed_and_no_old_pod_is_replaced(
    simulate: Simulate, image: str, replicas: int
) -> None:
    cluster = simulate(replicas=replicas)
    cluster.requested_paths = [f"{PATH}?token=in-the-query"] * 2
    old_pods = rollout.new_and_old_pods(cluster, "api")[0]
    cluster.change("pulumi", minReadySeconds=1)  # The rollout would finish before the verdict.
    with pytest.raises(ReleaseError, match=f"(?s)GET {PATH}.*{LOG}") as rejection:
        deploy(cluster, image)
    assert rejection.value.service == "api"
    assert "in-the-query" not in str(rejection.value)
    assert rollout.new_and_old_pods(cluster, "api") == (old_pods, [])
    assert kinds_of_findings(cluster) == []


def test_a_canary_with_the_errors_of_the_old_pod_is_promoted(simulate: Simulate) -> None:
    cluster = simulate("answers-500-old", replicas=1)
    cluster.requested_paths = [PATH, "/", "/"]
    before = cluster.spec.copy()
    deploy(cluster, "answers-500-new")
    assert cluster.running == {"answers-500-new": 1}
    assert kinds_of_findings(cluster) == []
    for field in ("minReadySeconds", "progressDeadlineSeconds"):
        assert cluster.spec[field] == before[field]


@pytest.mark.gate
def test_smoke_test_paths_protect_a_production_without_traffic(
    simulate: Simulate, monkeypatch: pytest.MonkeyPatch
) -> None:
    def respond(_: object, request: httpx.Request) -> httpx.Response:
        return httpx.Response(cluster.serve(request.url.path))

    def without_a_thread(target: Callable[..., None], args: Any, **_: bool) -> SimpleNamespace:
        return SimpleNamespace(start=lambda: target(*args))

    cluster = simulate(replicas=1)
    monkeypatch.setenv("HONEYDUE_EDGE", "192.0.2.1:443")  # No name is looked up.
    monkeypatch.setattr(httpx.HTTPTransport, "handle_request", respond)
    monkeypatch.setattr(canary_probe, "Thread", without_a_thread)
    plan = after({}).plan(edited(RELEASE, {"services.api.smokeTest": [PATH]}))
    with pytest.raises(ReleaseError, match=f"GET {PATH}"):
        deploy(cluster, "answers-500", plan)
    deploy(cluster, "fixed", plan)
    assert cluster.running == {"fixed": 1}


@pytest.mark.parametrize("recovery", ["rollback", "deploy"])
def test_an_interrupted_canary_is_reported_and_the_next_run_removes_it(
    simulate: Simulate, recovery: str
) -> None:
    def interrupt() -> None:
        raise KeyboardInterrupt

    cluster = simulate()
    cluster.later[5] = interrupt
    with pytest.raises(KeyboardInterrupt):
        deploy(cluster, "new")
    assert kinds_of_findings(cluster) == [Kind.UNFINISHED]
    production = after({}).run(after({}).plan(RELEASE), "is killed")
    plan = production.plan_rollback() if recovery == "rollback" else production.plan(RELEASE)
    Verification(cluster, plan).start(no_report)
    assert (cluster.image, cluster.running) == ("old", {"old": 3})
    assert kinds_of_findings(cluster) == []


def test_a_rollout_that_was_paused_manually_is_not_taken_for_a_canary(simulate: Simulate) -> None:
    cluster = simulate()
    cluster.apply("new")
    cluster.change("kubectl-rollout", paused=True)
    production = after({}).run(after({}).plan(RELEASE), "is killed")
    Verification(cluster, production.plan(RELEASE)).start(no_report)
    assert cluster.image == "new"
    assert kinds_of_findings(cluster) == [Kind.POD]


def test_a_manual_change_during_the_canary_stops_the_deploy_and_is_kept(simulate: Simulate) -> None:
    cluster = simulate()
    cluster.later[5] = lambda: cluster.apply("hotfix")
    with pytest.raises(OpsError):
        deploy(cluster, "new")
    assert cluster.image == "hotfix"
