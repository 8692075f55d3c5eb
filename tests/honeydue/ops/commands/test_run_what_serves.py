"""`ops run` uses the pods that serve, or else the release that should run."""

from __future__ import annotations

import io
import sys
from typing import Any, Final

import pytest
from lightkube.resources.apps_v1 import Deployment

from honeydue.errors import OpsError
from honeydue.ops import cli
from honeydue.ops.commands import run
from honeydue.production.application.annotations import CHANGED_BY
from tests.support.fake_night import Night
from tests.support.fake_production import FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.fake_pulumi import resource

GOOD: Final = "c000002"
NEW: Final = "c000003"


@pytest.fixture
def night(prod: FakeProduction, monkeypatch: pytest.MonkeyPatch) -> Night:
    """Provide a production that has had two good releases."""
    night = Night(prod, monkeypatch)
    for _ in range(2):
        prod.edit({"honeydue:release": night.commit()})
        assert night.pulumi_up()[0] == 0
    return night


@pytest.fixture
def started(monkeypatch: pytest.MonkeyPatch) -> list[Any]:
    """Provide the containers of the one-off pods, which the simulated cluster cannot run."""
    containers: list[Any] = []

    def run_once(_cluster: object, _service: str, spec: Any) -> int:
        containers.extend(spec.containers)
        return 0

    monkeypatch.setattr(run, "run_once", run_once)
    return containers


def fail_with_pulumi_up(night: Night, **code: str) -> None:
    night.prod.edit({"honeydue:release": night.commit(**code)})
    assert night.pulumi_up()[0] == 1
    night.cluster.settle()


def kill_a_deploy(night: Night, at: str, **code: str) -> None:
    night.faults.killed_at = at
    assert night.ops(f"deploy {night.commit(**code)} --yes")[0] is None


def assert_runs(night: Night, started: list[Any], service: str, commit: str) -> None:
    code, text = night.ops(f"run {service} -- fix")
    assert code == 0, text
    assert started[-1].image == f"{service}:{commit}"
    assert f"{service}: commit {commit}" in text


def assert_asks(night: Night, started: list[Any], cause: str, commit: str) -> None:
    assert night.prod.ops("run api -- fix", piped=["yes"]) == 1, "that is the command's input"
    assert cause in night.prod.output
    assert night.prod.ops("run api -- fix", typed=["n"]) == 1
    assert cause in night.prod.output
    assert not started
    assert night.prod.ops("run api -- fix", typed=["y"]) == 0
    assert started[-1].image == f"api:{commit}"


def test_after_a_put_back_it_has_the_earlier_image_and_secret(
    night: Night, started: list[Any]
) -> None:
    night.rotate("SECRET_KEY")
    fail_with_pulumi_up(night, api="crashes")
    assert_runs(night, started, "api", GOOD)
    assert {int(started[0].env[0].value)} == {pod.key for pod in night.serving("api")}


def test_new_pods_that_never_became_ready_do_not_count(night: Night, started: list[Any]) -> None:
    night.ops(f"deploy {night.commit(api='crashes')} --yes --no-rollback --no-verify")
    assert night.declared_commit("api") == NEW
    assert_runs(night, started, "api", GOOD)


def test_it_follows_a_rollout_undo(night: Night, started: list[Any]) -> None:
    night.undo("api")
    night.cluster.settle()
    assert_runs(night, started, "api", "c000001")


def test_it_follows_a_killed_deploy_that_has_rolled_out(night: Night, started: list[Any]) -> None:
    kill_a_deploy(night, "worker is rolled out")
    night.cluster.settle()
    assert_runs(night, started, "worker", NEW)


@pytest.mark.parametrize("old_pods", ["works", "crashes"])
def test_it_never_uses_a_canary(night: Night, started: list[Any], old_pods: str) -> None:
    kill_a_deploy(night, "api: canary", api="answers-500")
    night.break_code("api", GOOD, old_pods)
    night.cluster.settle()
    assert NEW in {pod.commit for pod in night.serving("api")}
    assert_runs(night, started, "api", GOOD)


def test_without_a_pod_it_uses_the_deployed_release(night: Night, started: list[Any]) -> None:
    night.ops(f"deploy {night.commit(worker='crashes')} --yes --no-rollback")
    assert not night.serving("worker")
    assert_runs(night, started, "worker", GOOD)


def test_without_a_pod_it_follows_an_unfinished_rollback(night: Night, started: list[Any]) -> None:
    night.faults.of_the_target = ("worker", "crashes")
    assert night.ops("rollback --yes")[0] == 4
    assert not night.serving("worker")
    assert_runs(night, started, "worker", "c000001")


def test_it_works_while_the_site_is_stopped(night: Night, started: list[Any]) -> None:
    night.prod.edit({"honeydue:stopped": True})
    assert night.pulumi_up()[0] == 0
    assert_runs(night, started, "api", GOOD)


@pytest.mark.parametrize("is_a_retry", [False, True])
def test_it_asks_about_rejected_pods_that_were_kept(
    night: Night, started: list[Any], is_a_retry: bool
) -> None:
    """A retry changes no annotation, so the pods still name the killed deploy."""
    night.faults.code["worker", NEW] = "crashes"
    if is_a_retry:
        kill_a_deploy(night, "worker: new pods")
    assert night.ops(f"deploy {NEW} --yes --no-rollback --no-verify")[0] == 4
    night.cluster.settle()
    assert {pod.commit for pod in night.serving("api")} == {NEW}
    assert_asks(night, started, f"({NEW}), which has failed", NEW)


def test_it_asks_about_mixed_pods_and_offers_the_verified_ones(
    night: Night, started: list[Any]
) -> None:
    kill_a_deploy(night, "api: the canary was promoted")
    night.cluster.deployments["api"].change("kubectl", paused=True)
    del night.cluster.stored(Deployment, "api")["metadata"]["managedFields"][:-1]
    assert {pod.commit for pod in night.serving("api")} == {GOOD, NEW}
    assert_asks(night, started, f"differ: commit {GOOD} and commit {NEW}", GOOD)


def test_a_manually_set_image_is_not_called_a_commit(night: Night, started: list[Any]) -> None:
    controller = night.cluster.deployments["worker"]
    template = controller.spec["template"]
    containers = [template["spec"]["containers"][0] | {"image": "worker:hotfix"}]
    spec = template["spec"] | {"containers": containers}
    controller.change("kubectl", template=template | {"spec": spec})
    night.cluster.settle()
    assert night.ops("run worker -- fix") == (0, "worker: image worker:hotfix\n")
    assert started[0].image == "worker:hotfix"


def test_the_commit_and_the_question_stay_out_of_redirected_output(
    night: Night, started: list[Any], monkeypatch: pytest.MonkeyPatch, capsys: Any
) -> None:
    night.ops(f"deploy {night.commit(worker='crashes')} --yes --no-rollback --no-verify")
    monkeypatch.setattr(sys, "stdin", io.StringIO("y\n"))
    monkeypatch.setattr(sys.stdin, "isatty", lambda: True)
    capsys.readouterr()
    assert cli.main(["run", "api", "--", "export"]) == 0
    out, err = capsys.readouterr()
    assert (out, len(started)) == ("", 1)
    assert err.endswith(f"[y/N] api: commit {NEW}\n")


def fail_to_deploy_a_job(prod: FakeProduction, edits: dict[str, Any]) -> str:
    """Leave a failed deploy's CronJob behind, as `pulumi up` does. Return the deployed digest."""
    program = FakeProgram(prod)
    program.up({"services.cleanup": {"build": {"target": "api"}, "schedule": "0 3 * * *"}})
    program.ends["bbbbbbb"] = "fails halfway"
    with pytest.raises(OpsError):
        program.up(edits | {"release": "bbbbbbb"})
    *_, deployed, failed = program.history.revisions
    assert deployed.images["cleanup"] != failed.images["cleanup"]
    container = {"name": "cleanup", "image": f"acme/cleanup@{failed.images['cleanup']}"}
    spec = {"jobTemplate": {"spec": {"template": {"spec": {"containers": [container]}}}}}
    metadata = {"name": "cleanup", "annotations": {CHANGED_BY: str(failed.number)}}
    manifest = {"kind": "CronJob", "metadata": metadata, "spec": spec}
    type_ = "kubernetes:batch/v1:CronJob"
    urn = f"urn:pulumi:prod::honeydue::honeydue:kubernetes:Workloads${type_}::cleanup"
    prod.pulumi.resources.append(resource(type_, "cleanup", manifest, id="cleanup", urn=urn))
    prod.cluster.others["cronjobs/cleanup"] = manifest
    return deployed.images["cleanup"]


def test_a_job_gets_the_deployed_image_after_a_failed_deploy(
    prod: FakeProduction, started: list[Any]
) -> None:
    digest = fail_to_deploy_a_job(prod, {})
    assert prod.ops("run cleanup") == 0
    assert started[0].image == f"acme/cleanup@{digest}"
    assert "cleanup: commit aaaaaaa" in prod.output


def test_a_job_never_gets_the_variables_of_a_failed_deploy(
    prod: FakeProduction, started: list[Any]
) -> None:
    fail_to_deploy_a_job(prod, {"services.cleanup.environment": {"KEEP_DAYS": "0"}})
    prod.refuses("run cleanup", "ops rollback 2")
    assert not started
