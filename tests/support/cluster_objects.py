"""Creates and inspects objects on a real API server."""

from __future__ import annotations

import itertools
import time
from collections.abc import Callable
from typing import Any, Final

from rehearsal.cluster.clients import Api
from rehearsal.traffic.definitions import definitions

Object = dict[str, Any]
VERSIONS: Final = {"Pod": "v1", "ReplicationController": "v1", "Job": "batch/v1"} | {
    kind: "apps/v1" for kind in ("DaemonSet", "Deployment", "ReplicaSet", "StatefulSet")
}
_numbers = itertools.count(1)


def until(condition: Callable[[], object], seconds: float = 600) -> None:
    limit = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < limit, f"not within {seconds} s"
        time.sleep(0.1)


def define_middlewares(api: Api) -> None:
    """Install the CRD that the program gets by waiting for Traefik's chart."""
    crd = next(
        definition
        for definition in definitions()
        if definition["spec"]["names"]["kind"] == "Middleware"
    )
    crds = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
    api.apply(f"{crds}/{crd['metadata']['name']}", crd)
    until(lambda: "Middleware'" in str(api.get("/apis/traefik.io/v1alpha1")))
    until(lambda: api.get("/apis/traefik.io/v1alpha1/middlewares"))


def manifest_of(kind: str, *images: str, namespace: str = "default", **more: Any) -> Object:
    """Build a manifest. `more` holds extra fields for the pod."""
    name = f"{kind.lower()}-{next(_numbers)}"
    containers = [{"name": f"c{number}", "image": image} for number, image in enumerate(images)]
    spec: Object = {"containers": containers, **more}
    if kind != "Pod":
        labels = {"app": name}
        spec = {"template": {"metadata": {"labels": labels}, "spec": spec}}
        if VERSIONS[kind] == "apps/v1":
            spec["selector"] = {"matchLabels": labels}
        if kind == "Job":
            spec["template"]["spec"]["restartPolicy"] = "Never"
    metadata = {"name": name, "namespace": namespace}
    return {"apiVersion": VERSIONS[kind], "kind": kind, "metadata": metadata, "spec": spec}


def path(item: Object) -> str:
    version, about = item["apiVersion"], item["metadata"]
    root = "apis" if "/" in version else "api"
    return f"/{root}/{version}/namespaces/{about['namespace']}/{item['kind'].lower()}s"


def create(api: Api, item: Object, query: str = "") -> str:
    """Create the object and return its API path."""
    api.call("POST", path(item) + query, item)
    return f"{path(item)}/{item['metadata']['name']}"


def images_of(api: Api, owner: str) -> list[str]:
    """Return the images of the pods that are not terminating."""
    name = owner.rpartition("/")[2]
    pods = api.call("GET", f"/api/v1/pods?labelSelector=app={name}")["items"]
    return [
        pod["spec"]["containers"][0]["image"]
        for pod in pods
        if "deletionTimestamp" not in pod["metadata"]
    ]
