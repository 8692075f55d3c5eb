"""The two clusters of a move, as untyped JSON objects, beside a `FakeProduction`."""

from __future__ import annotations

import json
from collections import defaultdict
from pathlib import Path
from typing import Any, Final

import httpx2

from tests.support.fake_production import HOST, FakeProduction, kubeconfig

Object = dict[str, Any]

_OLD_ADDRESS: Final = "203.0.113.9"
_PLURALS: Final = {
    "/api/v1": {
        "Pod": "pods",
        "Service": "services",
        "Secret": "secrets",
        "ConfigMap": "configmaps",
    },
    "/apis/apps/v1": {"Deployment": "deployments"},
}
_POD_DEFAULTS: Final[Object] = {
    "dnsPolicy": "ClusterFirst",
    "restartPolicy": "Always",
    "securityContext": {},
    "terminationGracePeriodSeconds": 30,
}
_KUBECTL: Final = """\
case "$*" in
  "config view"*) cat {folder}/old.json ;;
  *PING) echo PONG ;;
  *keyspace) echo db0:keys=1 ;;
  *KEYS*asynq:\\*) ;;
  *"old-redis"*" 0 export") echo 'copy from old' >> {folder}/steps; echo '{exported}' ;;
  *"new-redis"*" 0 export") echo 'copy from new' >> {folder}/steps; echo '{exported}' ;;
  *" 0 import" | *" 0 forget") echo '[]' ;;
  *) exit 1 ;;
esac"""


class Side:
    """A cluster with api, a worker and Redis. A Deployment gets its pod at once."""

    def __init__(self, name: str, steps: Path) -> None:
        self.name = name
        self.objects: dict[str, dict[str, Object]] = defaultdict(dict)
        self.is_up = True
        self._steps = steps
        self.add("namespaces", "kube-system")
        for service, port in (("api", 80), ("worker", 0), ("redis", 6379)):
            labels = {"app": service}
            container = {"name": service, "image": f"{service}:1@sha256:{0:064}"}
            template = {
                "metadata": {"labels": labels},
                "spec": _POD_DEFAULTS | {"containers": [container]},
            }
            spec = {
                "selector": {"matchLabels": labels},
                "template": template,
                "strategy": {"type": "Recreate"},
            }
            self.add("deployments", service, spec=spec)
            self.scale(service, int(service != "worker"))
            if port:
                ports = [{"port": port, "targetPort": port, "protocol": "TCP"}]
                self.add(
                    "services",
                    service,
                    spec={"type": "ClusterIP", "selector": labels, "ports": ports},
                )
        path = {"path": "/", "backend": {"service": {"name": "api", "port": {"number": 80}}}}
        self.add("ingresses", "api", spec={"rules": [{"host": HOST, "http": {"paths": [path]}}]})

    def add(self, plural: str, name: str, **fields: Any) -> Object:
        about = {"name": name, "namespace": "honeydue", "uid": f"{self.name}-{name}"}
        about["creationTimestamp"] = "2026-12-01T03:00:00Z"
        self.objects[plural][name] = {"metadata": about, **fields}
        return self.objects[plural][name]

    def pod_spec(self, service: str) -> Object:
        return dict(self.objects["deployments"][service]["spec"]["template"]["spec"])

    def scale(self, service: str, replicas: int) -> None:
        self.objects["deployments"][service]["spec"]["replicas"] = replicas
        self.objects["pods"].pop(f"{self.name}-{service}", None)
        if replicas:
            status = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
            pod = self.add(
                "pods", f"{self.name}-{service}", spec=self.pod_spec(service), status=status
            )
            pod["metadata"]["labels"] = {"app": service}

    def respond(self, request: httpx2.Request) -> httpx2.Response:
        if not self.is_up:
            raise httpx2.ConnectTimeout("no response")
        path = request.url.path
        *_, plural, name = path.split("/")
        if request.method != "GET":
            assert (request.method, plural) == ("PATCH", "deployments")
            replicas = json.loads(request.content)["spec"]["replicas"]
            if replicas != self.objects[plural][name]["spec"]["replicas"]:
                with self._steps.open("a") as steps:
                    print("start" if replicas else "stop", self.name, name, file=steps)
            self.scale(name, replicas)
        if path == "/apis":
            return _ok(groups=[{"preferredVersion": {"groupVersion": "apps/v1"}}])
        if path in _PLURALS:
            common = {"namespaced": True, "verbs": ["list"]}
            kinds = _PLURALS[path]
            return _ok(resources=[{"kind": kind, "name": kinds[kind], **common} for kind in kinds])
        if plural in ("v1", "honeydue"):
            return _ok(items=list(self.objects[name].values()))
        found = self.objects[plural].get(name)
        return _ok(**found) if found else httpx2.Response(404, json={})


class Clusters:
    """Adds an old cluster. The new one keeps its ConfigMaps, and so its lock, in `prod.cluster`."""

    def __init__(self, prod: FakeProduction) -> None:
        self._prod = prod
        self._steps = prod.folder / "steps"
        self._steps.touch()
        self.old = Side("old", self._steps)
        self.new = Side("new", self._steps)
        self.kubeconfig = prod.folder / "old.json"
        self.kubeconfig.write_text(kubeconfig(["old-9"]))
        exported = json.dumps({"cursor": "0", "entries": []})
        prod.install_tool("kubectl", _KUBECTL.format(folder=prod.folder, exported=exported))
        prod.network.kubernetes = self._respond

    @property
    def steps(self) -> list[str]:
        """The changes of replicas and the reads of Redis data, in order."""
        return self._steps.read_text().splitlines()

    def _respond(self, request: httpx2.Request) -> httpx2.Response:
        path = request.url.path
        if request.url.host == _OLD_ADDRESS:
            return self.old.respond(request)
        if request.headers.get("Content-Type") == "application/apply-patch+yaml":
            self._prod.add_config_map(path.rpartition("/")[2], json.loads(request.content)["data"])
            return _ok()
        if "/configmaps" in path or path.endswith(("/version", "/namespaces/honeydue")):
            return self._prod.cluster.respond(request)
        return self.new.respond(request)


def _ok(**document: Any) -> httpx2.Response:
    return httpx2.Response(200, json=document)
