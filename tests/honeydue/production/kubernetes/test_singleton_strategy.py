"""Test the singleton worker's rollout strategy on a real cluster."""

from __future__ import annotations

import time

import pytest

from honeydue.production.kubernetes.manifests import strategy
from rehearsal.cluster.clients import Api
from tests.support.cluster_objects import create, images_of, manifest_of, until

pytestmark = pytest.mark.gate


@pytest.fixture
def api(kubeconfig: str) -> Api:
    return Api.of(kubeconfig)


def worker(api: Api) -> str:
    """Create a simulated worker with the program's strategy, and return its API path."""
    created = manifest_of("Deployment", "old", namespace="kube-system")
    created["spec"]["strategy"] = strategy(singleton=True)
    created["spec"]["template"]["spec"]["nodeName"] = "nobody-ends-it-here"
    path = create(api, created)
    until(lambda: images_of(api, path) == ["old"])
    return path


def release(api: Api, path: str) -> None:
    container = {"name": "c0", "image": "new"}
    api.patch(path, {"spec": {"template": {"spec": {"containers": [container]}}}})


def test_new_singleton_waits_until_the_old_pod_has_terminated(api: Api) -> None:
    path = worker(api)
    pods = "/api/v1/namespaces/kube-system/pods"
    (old,) = api.call("GET", f"{pods}?labelSelector=app={path.rpartition('/')[2]}")["items"]
    release(api, path)
    until(lambda: "old" not in images_of(api, path))
    time.sleep(2)
    assert images_of(api, path) == []
    api.delete(f"{pods}/{old['metadata']['name']}?gracePeriodSeconds=0")
    until(lambda: images_of(api, path) == ["new"])
