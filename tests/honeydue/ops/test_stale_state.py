"""Test a Pulumi state that is older than the cluster."""

from __future__ import annotations

import copy
import re
from collections.abc import Callable
from typing import Any

import pytest
from lightkube.resources.apps_v1 import Deployment

from honeydue.clients.kubernetes.client import name_in
from honeydue.clients.pulumi.state import Type
from honeydue.production.application.annotations import CHANGED_BY
from honeydue.release.drift import detection
from honeydue.release.planning.dangers import DangerKind
from tests.support.declared import declared
from tests.support.fake_api import FakeApi
from tests.support.fake_night import Night
from tests.support.fake_production import FakeProduction
from tests.support.program import run
from tests.support.releases import FIRST, End, Production, after, edited


@pytest.fixture
def stale(prod: FakeProduction) -> FakeProduction:
    prod.deploy("bbbbbbb", "aaaaaaa")
    about = {"name": "api", "namespace": "honeydue", "annotations": {CHANGED_BY: "3"}}
    prod.cluster.others["deployments/api"] = {"metadata": about, "spec": {"replicas": 0}}
    return prod


def test_status_advises_a_deploy_of_the_stack_file(stale: FakeProduction) -> None:
    assert stale.ops("status") != 0
    deploy = "pulumi .*refresh && HONEYDUE_ALLOW_DANGER=1 pulumi .*up"
    assert re.search(rf"state: stale\n.*\n +fix .*{deploy}\n", stale.output)
    assert "ops repair" not in stale.output


@pytest.mark.parametrize("command", ["repair", "rollback", "rebuild", "deploy --settings-only"])
def test_no_command_changes_the_release_without_consent(
    stale: FakeProduction, monkeypatch: pytest.MonkeyPatch, command: str
) -> None:
    monkeypatch.setenv("HONEYDUE_ALLOW_DANGER", "1")  # `ops` has its option instead.
    assert stale.ops(f"{command} --yes") == 1
    assert "state is stale" in stale.output
    assert not stale.pulumi.updates


def test_a_deploy_ends_it_even_if_the_file_is_as_old_as_the_state() -> None:
    production = Production(after({}).history.model_copy(update={"newest_in_cluster": 5}))
    history = production.run(production.plan(FIRST)).history
    assert [revision.number for revision in history.revisions] == [1, 6]
    assert not history.model_copy(update={"newest_in_cluster": 5}).is_stale


@pytest.mark.parametrize("end", ["fails", "is killed"])
@pytest.mark.parametrize(("newest", "is_stale"), [(1, False), (5, True)])
def test_a_failed_deploy_neither_causes_nor_ends_it(end: End, newest: int, is_stale: bool) -> None:
    production = Production(after({}).history.model_copy(update={"newest_in_cluster": newest}))
    failed = production.run(production.plan(edited(FIRST, {"release": "bbbbbbb"})), end)
    rollback = Production(
        failed.history.model_copy(update={"newest_in_cluster": newest + 1})
    ).plan_rollback()
    assert (DangerKind.STALE_STATE in {danger.kind for danger in rollback.dangers}) == is_stale


def test_a_stopped_worker_is_still_drift_after_a_refresh() -> None:
    refreshed = copy.deepcopy(vars(run().named("workloads-worker")))
    manifest, cluster = refreshed["inputs"], FakeApi()
    manifest["spec"]["replicas"] = 0
    cluster.add(Deployment, "worker", metadata=manifest["metadata"], spec=manifest["spec"])

    (drift,) = detection.compare(cluster, [refreshed])

    assert (drift.is_manual, drift.replicas, drift.manifest["spec"]["replicas"]) == (True, 0, 1)


def test_another_image_is_still_drift_after_a_refresh() -> None:
    refreshed = copy.deepcopy(vars(run().named("workloads-worker")))
    manifest, cluster = refreshed["inputs"], FakeApi()
    manifest["spec"]["template"]["spec"]["containers"][0]["image"] = "hotfix"
    cluster.put(manifest)
    (drift,) = detection.compare(cluster, [refreshed])
    assert drift.manual_fields == ["spec.template.spec.containers[0].image"]


@pytest.mark.parametrize(
    ("kind", "name", "change"),
    [
        ("Deployment", "api", lambda pod: pod["containers"][0]["resources"]["limits"].clear()),
        ("Deployment", "api", lambda pod: pod["containers"][0]["env"].append({"name": "DEBUG"})),
        ("Deployment", "redis", lambda pod: pod.pop("terminationGracePeriodSeconds")),
        ("CronJob", "database-backup", lambda spec: spec.update(schedule="0 0 1 1 *")),
        ("NetworkPolicy", "default-deny", lambda spec: spec["policyTypes"].pop()),
    ],
)
def test_any_change_of_a_spec_is_still_drift_after_a_refresh(
    kind: str, name: str, change: Callable[[Any], object]
) -> None:
    (entry,) = (item for item in declared().all(kind) if name_in(item.inputs) == name)
    refreshed, cluster = copy.deepcopy(vars(entry)), FakeApi()
    spec = refreshed["inputs"]["spec"]
    change(spec.get("template", refreshed["inputs"])["spec"])
    cluster.put(refreshed["inputs"])
    (drift,) = detection.compare(cluster, [refreshed])
    assert drift.is_manual
    assert drift.manifest == entry.inputs
    assert drift.is_refreshed, "or Pulumi reverts it in a run that deploys nothing"


def test_an_undone_rollout_is_still_drift_after_a_refresh(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch
) -> None:
    night = Night(prod, monkeypatch)
    prod.edit({"honeydue:release": night.commit()})
    night.pulumi_up()
    earlier = copy.deepcopy(prod.stack.backend.state().entries(Type.DEPLOYMENT))
    night.ops(f"deploy {(newer := night.commit())} --yes")
    night.undo("api")
    night.cluster.settle()
    (undone,) = (entry for entry in earlier if name_in(entry["inputs"]) == "api")
    others = [entry for entry in prod.pulumi.resources if entry["urn"] != undone["urn"]]
    prod.pulumi.resources = [*others, undone]  # A refresh also copies the earlier annotations.

    assert "api" in [finding["about"] for finding in prod.findings()]
    code, text = night.ops(f"deploy {night.commit()} --yes")
    assert code == 1
    assert "DANGER: a manual change to api will be reverted" in text

    assert night.ops("repair --yes")[0] == 0
    assert {pod.commit for pod in night.serving("api")} == {newer}
    assert "api" not in [finding["about"] for finding in prod.findings()]


def test_without_a_refresh_each_manifest_is_compared_as_it_is_in_the_state() -> None:
    for item in declared():
        if item.type.startswith("kubernetes:"):
            assert detection.restore_declared_spec(item.inputs) == item.inputs
