"""Test that speeding up a rollback never costs a serving pod, or starts a second singleton."""

from __future__ import annotations

from typing import Any

import pytest
from lightkube.resources.apps_v1 import Deployment, ReplicaSet

from honeydue.application import rollout
from honeydue.clients.kubernetes.client import NAME
from tests.support.fake_api import FakeApi


def template(image: str) -> dict[str, Any]:
    return {"spec": {"containers": [{"image": image}]}}


@pytest.mark.parametrize(
    ("spec", "created_on", "started"),
    [
        pytest.param({}, 1, 3, id="an earlier version"),
        pytest.param({}, 3, 1, id="Kubernetes would stop the serving pods first"),
        pytest.param({"strategy": {"type": "Recreate"}}, 1, 1, id="a singleton"),
        pytest.param({"paused": True}, 1, 1, id="paused"),
        pytest.param({"template": template("other")}, 1, 1, id="another template"),
    ],
)
def test_all_pods_start_at_once_only_if_that_is_safe(
    spec: dict[str, Any], created_on: int, started: int
) -> None:
    cluster = FakeApi()
    for revision, (name, day, pods) in enumerate([("serving", 2, 2), ("wanted", created_on, 1)]):
        about = {
            "labels": {NAME: "api"},
            "annotations": {"deployment.kubernetes.io/revision": str(revision)},
            "creationTimestamp": f"2026-12-0{day}T00:00:00Z",
        }
        own = {"replicas": pods, "template": template(name)}
        cluster.add(ReplicaSet, name, metadata=about, spec=own)
    usual = {"replicas": 3, "strategy": {"type": "RollingUpdate"}, "template": template("wanted")}
    cluster.add(Deployment, "api", spec=usual | spec)
    rollout.start_all_pods(cluster, cluster.get(Deployment, "api"))
    sizes = [cluster.stored(ReplicaSet, name)["spec"]["replicas"] for name in ("serving", "wanted")]
    assert sizes == [2, started]
