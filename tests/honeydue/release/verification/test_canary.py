"""Test which pod template a cancelled canary restores, and which rollouts are left alone."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from lightkube.resources.apps_v1 import Deployment, ReplicaSet

from honeydue.application import rollout
from honeydue.clients.kubernetes.client import CLIENT_NAME, NAME, Manifest
from honeydue.errors import OpsError
from honeydue.local.waiting import no_report
from honeydue.release.verification import canary
from honeydue.release.verification.observation import Verification
from tests.support.fake_api import FakeApi
from tests.support.releases import FIRST, after, edited


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> FakeApi:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))  # Failed pods' logs are saved there.
    cluster = FakeApi()
    cluster.own_the_clock(monkeypatch, canary, rollout)
    return cluster


def template(image: str, **labels: str) -> dict[str, Any]:
    return {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "", "image": image}]}}


def add_rollout(cluster: FakeApi, name: str, paused_by: str = "", **ready: int) -> Manifest:
    """Add a Deployment, and a ReplicaSet for each image in `ready`. The last one is the newest."""
    for revision, (image, pods) in enumerate(ready.items(), start=9):
        annotations = {"deployment.kubernetes.io/revision": str(revision), "release": image}
        labels = {NAME: name, rollout.TEMPLATE_HASH: image}
        cluster.add(
            ReplicaSet,
            f"{name}-{image}",
            metadata={"labels": labels, "annotations": annotations},
            spec={"replicas": pods, "template": template(image, **labels)},
            status={"readyReplicas": pods},
        )
    newest = list(ready)[-1]
    writer = {"manager": paused_by, "fieldsV1": {"f:spec": {"f:paused": {}}}}
    spec = {
        "replicas": 3,
        "paused": bool(paused_by),
        "minReadySeconds": 999,
        "progressDeadlineSeconds": 1,
        "strategy": {"type": "RollingUpdate"},
        "template": template(newest, **{NAME: name}),
    }
    about = {"labels": {NAME: name}, "annotations": {"release": newest}, "managedFields": [writer]}
    return cluster.add(Deployment, name, metadata=about, spec=spec, status={"updatedReplicas": 1})


def image_of(deployment: Manifest) -> str:
    return str(deployment["spec"]["template"]["spec"]["containers"][0]["image"])


def roll_out(cluster: FakeApi) -> None:
    verification = Verification(cluster, after({}).plan(edited(FIRST, {"release": "bbbbbbb"})))
    verification.start(no_report)
    verification.roll_out("api", no_report)


def test_aborting_restores_the_serving_version_and_removes_only_the_canary(
    cluster: FakeApi,
) -> None:
    api = add_rollout(cluster, "api", CLIENT_NAME, ancient=0, serving=3, rejected=0, new=1)
    add_rollout(cluster, "admin", CLIENT_NAME, old=9, new=1)
    before = cluster.snapshot()
    assert canary.abort(cluster, "api")
    assert cluster.changed_since(before) == {"api", "api-new"}
    assert cluster.stored(ReplicaSet, "api-new")["spec"]["replicas"] == 0
    assert api["spec"]["template"] == template("serving", **{NAME: "api"})
    assert api["metadata"]["annotations"] == {"release": "serving"}
    assert (api["spec"]["paused"], api["spec"]["minReadySeconds"]) == (False, 0)


def test_the_only_version_is_never_removed(cluster: FakeApi) -> None:
    add_rollout(cluster, "api", CLIENT_NAME, new=1)
    assert not canary.abort(cluster, "api")
    assert cluster.requests == []


def test_a_canary_that_serves_alone_is_kept_until_the_previous_version_is_back(
    cluster: FakeApi,
) -> None:
    api = add_rollout(cluster, "api", CLIENT_NAME, ancient=0, previous=0, new=1)
    with pytest.raises(OpsError):  # The previous version's pods never become available.
        canary.abort(cluster, "api")
    assert image_of(api) == "previous"
    assert cluster.stored(ReplicaSet, "api-new")["spec"]["replicas"] == 1


@pytest.mark.parametrize(("was_killed", "changed"), [(True, {"api", "api-new"}), (False, set())])
def test_a_deploy_removes_only_the_canary_of_an_interrupted_one(
    cluster: FakeApi, was_killed: bool, changed: set[str]
) -> None:
    for name, paused_by in {"api": CLIENT_NAME, "admin": "kubectl-rollout", "web": ""}.items():
        add_rollout(cluster, name, paused_by, old=3, new=1)
    add_rollout(cluster, "promoted", CLIENT_NAME, old=3, new=1)["spec"]["paused"] = False
    production, config = after({}), edited(FIRST, {"release": "bbbbbbb"})
    if was_killed:
        production = production.run(production.plan(config), "is killed")
    before = cluster.snapshot()
    Verification(cluster, production.plan(config)).start(no_report)
    assert cluster.changed_since(before) == changed


@pytest.mark.parametrize(("manual", "image"), [(False, "old"), (True, "hotfix")])
def test_a_failed_canary_is_removed_unless_that_would_overwrite_a_manual_change(
    cluster: FakeApi, manual: bool, image: str
) -> None:
    api = add_rollout(cluster, "api", old=3, new=1)  # The new pod never becomes ready.
    cluster.add_pod("api-old-1", "api", metadata={"labels": {rollout.TEMPLATE_HASH: "old"}})
    if manual:
        cluster.later[0.5] = lambda: api["spec"].update(template=template("hotfix"))
    with pytest.raises(OpsError):
        roll_out(cluster)
    assert (image_of(api), api["spec"]["paused"]) == (image, manual)


def test_a_service_with_one_pod_keeps_it_while_its_canary_is_judged(cluster: FakeApi) -> None:
    """Kubernetes removes the old pod once the canary is available, even in a paused rollout."""
    api = add_rollout(cluster, "api", old=1, new=1)
    api["spec"] |= {"replicas": 1, "minReadySeconds": 0}
    cluster.add_pod("api-old-1", "api", metadata={"labels": {rollout.TEMPLATE_HASH: "old"}})
    during: dict[str, Any] = {}
    cluster.later[0.5] = lambda: during.update(api["spec"])
    with pytest.raises(OpsError):
        roll_out(cluster)
    assert during["paused"]
    assert during["minReadySeconds"] > 24 * 3600
