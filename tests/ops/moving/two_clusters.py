"""An old and a new cluster beside a `FakeProduction`, for tests of the move.

The Kubernetes APIs, `kubectl` and Cloudflare's proxy are fakes. Redis is either real, or an empty
fake for the fast tests.
"""

from __future__ import annotations

import json
import subprocess
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final
from unittest import mock

import httpx2
import pytest
from werkzeug.wrappers import Request, Response

from honeydue.clients.cloudflare import CREATED_BY
from honeydue.clients.kubernetes import lock
from honeydue.diagnostics import urls
from honeydue.diagnostics.diagnosis import Finding
from honeydue.moving.records import parked
from ops.moving import checks, command
from ops.pulumi.stack import Stack
from ops.release.apply import Outcome
from rehearsal.traffic.edge import ErrorPage, find
from tests.support import sample
from tests.support.fake_production import HOST, NODES, OLD_CLUSTER, FakeProduction, kubeconfig
from tests.support.redis import PASSWORD, LocalRedis

Object = dict[str, Any]

APEX: Final = HOST.removeprefix("api.")
ADMIN: Final = f"admin.{APEX}"
OLD_ADDRESS: Final = "203.0.113.9"
_PLURALS: Final = {
    "/api/v1": {
        "Pod": "pods",
        "Service": "services",
        "Secret": "secrets",
        "ConfigMap": "configmaps",
    },
    "/apis/apps/v1": {"Deployment": "deployments"},
    "/apis/batch/v1": {"Job": "jobs"},
    "/apis/networking.k8s.io/v1": {"Ingress": "ingresses", "NetworkPolicy": "networkpolicies"},
    "/apis/traefik.io/v1alpha1": {"Middleware": "middlewares", "IngressRoute": "ingressroutes"},
}
_POD_DEFAULTS: Final[Object] = {
    "dnsPolicy": "ClusterFirst",
    "restartPolicy": "Always",
    "securityContext": {},
    "terminationGracePeriodSeconds": 30,
}
_KUBECTL: Final = """\
case "$*" in
  "config view"*) all="$*"; cd {folder} && exec cat "${{all##*--kubeconfig=}}" ;;
  *" old-redis-0 "* | *" new-redis-0 "*) ;;
  *) echo 'executable file not found' >&2; exit 1 ;;
esac
"""
"""Only Redis's image has any tools. One of the next two scripts runs them."""
_REAL_REDIS: Final = f"""\
while [ "$1" != -- ]; do shift; done
shift
exec env -i PATH="$PATH" REDISCLI_AUTH='{PASSWORD}' "$@"
"""
_EMPTY_REDIS: Final = """\
case "$*" in
  *PING) echo PONG ;;
  *keyspace) echo '# Keyspace'; echo db0:keys=1 ;;
  *KEYS*asynq:\\*) ;;
  *"old-redis"*" 0 export") echo 'copy from old' >> {folder}/steps; echo '{exported}' ;;
  *"new-redis"*" 0 export") echo 'copy from new' >> {folder}/steps; echo '{exported}' ;;
  *" 0 count") cat {folder}/tasks ;;
  *" 0 digests") echo '{exported}' ;;
  *" 0 import" | *" 0 forget") echo '[]' ;;
  *) exit 1 ;;
esac"""


class Killed(BaseException):
    """Stops a command as SIGKILL does: its cleanup cannot change anything either."""


class Side:
    """A cluster with api, a worker and Redis. Its Deployments scale instantly."""

    def __init__(self, name: str, steps: Path, redis: LocalRedis | None) -> None:
        self.name = name
        self.redis = redis
        self.objects: dict[str, dict[str, Object]] = defaultdict(dict)
        self.statuses: dict[str, int] = {}
        """The status that the application returns for each host."""
        self.paths: dict[str, int] = {}
        """The paths that return another status than their host."""
        self.requests: list[Request] = []
        self.is_up = True
        self.has_api = True
        self._steps = steps
        for namespace in ("kube-system", "honeydue"):
            self.add("namespaces", namespace)
        self.add_deployment("api", port=80)
        self.add_deployment("worker")
        self.add_deployment("redis", port=int(redis.port) if redis else 6379)
        self.add_ingress("api", HOST)

    def add(self, plural: str, name: str, **fields: Any) -> Object:
        about = {"name": name, "namespace": "honeydue", "uid": f"{self.name}-{name}"}
        about["creationTimestamp"] = "2026-12-01T03:00:00Z"
        self.objects[plural][name] = {"metadata": about, **fields}
        return self.objects[plural][name]

    def add_deployment(self, service: str, port: int = 0) -> None:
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
                "services", service, spec={"type": "ClusterIP", "selector": labels, "ports": ports}
            )

    def add_ingress(self, service: str, *hosts: str) -> None:
        path = {"path": "/", "backend": {"service": {"name": service, "port": {"number": 80}}}}
        rules = [{"host": host, "http": {"paths": [path]}} for host in hosts]
        entry_points = {"traefik.ingress.kubernetes.io/router.entrypoints": "web"}
        ingress = self.add("ingresses", service, spec={"rules": rules})
        ingress["metadata"]["annotations"] = entry_points
        self.statuses |= dict.fromkeys(hosts, 200)

    def scale(self, service: str, replicas: int) -> None:
        spec = self.objects["deployments"][service]["spec"]
        spec["replicas"] = replicas
        self.objects["deployments"][service]["status"] = {"readyReplicas": replicas}
        prefix = f"{self.name}-{service}-"
        self.objects["pods"] = {
            name: pod for name, pod in self.objects["pods"].items() if not name.startswith(prefix)
        }
        for number in range(replicas):
            status = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
            pod_spec = dict(spec["template"]["spec"])
            pod = self.add("pods", f"{prefix}{number}", spec=pod_spec, status=status)
            pod["metadata"]["labels"] = {"app": service}

    @property
    def runs_the_worker(self) -> bool:
        return bool(self.objects["deployments"]["worker"]["spec"]["replicas"])

    def lose(self) -> None:
        self.is_up = False

    def serve(self, request: Request) -> Response:
        """Respond as Traefik and the application do, including through an IngressRoute."""
        if not self.is_up:
            return Response(status=522)
        self.requests.append(request)
        if request.host in self.statuses:
            return Response(status=self.paths.get(request.path, self.statuses[request.host]))
        for ingress_route in self.objects["ingressroutes"].values():
            for route in ingress_route["spec"]["routes"]:
                host, path, header, token = route["match"].split("`")[1::2]
                is_addressed = request.host == host and request.path.startswith(path)
                if is_addressed and request.headers.get(header) == token:
                    middleware = self.objects["middlewares"][route["middlewares"][0]["name"]]
                    headers = middleware["spec"]["headers"]
                    status = self.statuses[headers["customRequestHeaders"]["Host"]]
                    status = self.paths.get(request.path, status)
                    return Response(status=status, headers=headers["customResponseHeaders"])
        return Response(status=404)

    def respond(self, request: httpx2.Request) -> httpx2.Response:
        """Respond as the Kubernetes API does."""
        path = request.url.path
        *_, plural, name = path.split("/")
        if request.method != "GET":
            return self._change(request, plural, name)
        if path == "/apis":
            versions = [root.removeprefix("/apis/") for root in _PLURALS if root != "/api/v1"]
            return _ok(groups=[{"preferredVersion": {"groupVersion": v}} for v in versions])
        if path in _PLURALS:
            common = {"namespaced": True, "verbs": ["list"]}
            kinds = _PLURALS[path]
            return _ok(resources=[{"kind": kind, "name": kinds[kind], **common} for kind in kinds])
        if plural in ("v1", "v1alpha1", "honeydue"):
            return _ok(items=list(self.objects[name].values()))
        found = self.objects[plural].get(name)
        return _ok(**found) if found else httpx2.Response(404, json={})

    def _change(self, request: httpx2.Request, plural: str, name: str) -> httpx2.Response:
        if self.name == "new" and plural in ("middlewares", "ingressroutes"):
            if request.method == "DELETE":
                found = self.objects[plural].pop(name, None)
                return _ok() if found else httpx2.Response(404, json={})
            assert _is_an_apply(request)
            return _ok(**self.add(plural, name, spec=json.loads(request.content)["spec"]))
        assert (request.method, plural) == ("PATCH", "deployments")
        replicas = json.loads(request.content)["spec"]["replicas"]
        if replicas != self.objects[plural][name]["spec"]["replicas"]:
            with self._steps.open("a") as steps:
                print("start" if replicas else "stop", self.name, name, file=steps)
        self.scale(name, replicas)
        return _ok(**self.objects[plural][name])


class TwoClusters:
    """Adds an old cluster. The new one keeps its ConfigMaps, and so its lock, in `prod.cluster`."""

    def __init__(
        self,
        prod: FakeProduction,
        monkeypatch: pytest.MonkeyPatch,
        redis: tuple[LocalRedis, LocalRedis] | None = None,
    ) -> None:
        self._prod = prod
        self._steps = prod.folder / "steps"
        self._steps.touch()
        self.queue_tasks(0)
        self._steps_left: int | None = None
        self.observe: Callable[[], None] = lambda: None
        """Called before each step: a change to a cluster, a Redis import, or a wait."""
        self.old = Side("old", self._steps, redis[0] if redis else None)
        self.new = Side("new", self._steps, redis[1] if redis else None)
        self.kubeconfig = prod.folder / "old.yaml"
        self.kubeconfig.write_text(kubeconfig(["old-9"]))
        (prod.folder / "new.yaml").write_text(kubeconfig(NODES))
        prod.network.kubernetes = self._respond
        self._install_kubectl(monkeypatch)
        monkeypatch.setattr(urls, "TIMEOUT_SECONDS", 0)
        monkeypatch.setattr(command, "time", mock.Mock(sleep=lambda _: self._step()))
        monkeypatch.setattr(command, "QUIET_MINUTES", range(60))

    def start_before_the_move(self) -> None:
        """Give the old cluster the worker, and the traffic of three hosts."""
        admin = {"image": sample.FOREIGN, "port": 80, "hosts": ["admin"]}
        self._prod.edit(
            {
                "honeydue:services.api.primary": True,
                "honeydue:services.api.hosts": ["api", "@"],
                "honeydue:services.admin": admin,
            }
        )
        for side in (self.old, self.new):
            side.add_deployment("admin", port=80)
            side.add_ingress("admin", ADMIN)
            side.add_ingress("api", HOST, APEX)
        clouds = self._prod.clouds
        with clouds.cloudflare.store.transaction() as state:
            for record in state["records"].values():
                if record["name"] == HOST:
                    record["name"] = parked("new", HOST, APEX)
        for host in (APEX, ADMIN):
            comment = f"honeydue-1{CREATED_BY}prod"
            clouds.add_record(parked("new", host, APEX), "203.0.113.1", comment)
        for host in self.old.statuses:
            clouds.add_record(host, OLD_ADDRESS, OLD_CLUSTER)
        self._start_on(self.old, has_redis=bool(self.old.redis))

    def start_after_the_move(self) -> None:
        """Give the new cluster the worker and the traffic."""
        self._prod.clouds.add_record(parked("old", HOST, APEX), OLD_ADDRESS, OLD_CLUSTER)
        self._start_on(self.new, has_redis=True)

    @property
    def stack(self) -> Stack:
        return self._prod.stack

    def move(self, kubeconfig: str = "", **options: Any) -> Outcome:
        return command.move(self.stack, kubeconfig, yes=True, **options)

    def kill_a_move(self, *, after_steps: int, back: bool) -> bool:
        """Run a move that is killed after this many steps. Return False if it finishes first."""
        self._steps_left = after_steps
        try:
            self.move(back=back)
        except Killed:
            # tests/ops/cluster/test_lock.py shows that a dead process's lock is ignored.
            self._prod.cluster.others.pop(f"configmaps/{lock.NAME}", None)
            return True
        finally:
            self._steps_left = None
        return False

    def queue_tasks(self, count: int) -> None:
        """Make the fake Redis report this number of waiting tasks."""
        (self._prod.folder / "tasks").write_text(f"[{count}]\n")

    def findings(self) -> list[Finding]:
        """Return the problems with the move that `ops status` reports."""
        lines = checks.check(self.stack, self._prod.cluster, self.stack.settings.services)
        return [line for line in lines if isinstance(line, Finding)]

    @property
    def serving(self) -> set[str]:
        """The clusters that DNS sends users to."""
        return {side.name for host in self.new.statuses for side in self._origins(host)}

    @property
    def working(self) -> set[str]:
        """The clusters that run the worker."""
        return {side.name for side in (self.old, self.new) if side.runs_the_worker}

    @property
    def steps(self) -> list[str]:
        """The changes of replicas and the reads of Redis data, in order."""
        return self._steps.read_text().splitlines()

    def _step(self) -> None:
        self.observe()
        if self._steps_left == 0:
            raise Killed
        if self._steps_left:
            self._steps_left -= 1

    def _start_on(self, side: Side, *, has_redis: bool) -> None:
        side.scale("worker", 1)
        worker: Object = {"build": {"target": "worker"}, "singleton": True}
        if has_redis:
            worker["calls"] = ["redis"]
        move = {
            "users": side.name,
            "worker": side.name,
            "kubeconfig": self.kubeconfig.name,
            "workers": {"worker": "worker"},
        }
        self._prod.edit({"honeydue:services.worker": worker, "honeydue:move": move})
        names = [
            name
            for host in side.statuses
            for name in (host, parked("old", host, APEX), parked("new", host, APEX))
        ]
        self._prod.network.apps |= dict.fromkeys(names, self._proxy)
        with self._prod.clouds.cloudflare.store.transaction() as state:
            for record in state["records"].values():
                if record["name"] in names:
                    record["proxied"] = True

    def _install_kubectl(self, monkeypatch: pytest.MonkeyPatch) -> None:
        folder = self._prod.folder
        exported = json.dumps({"cursor": "0", "entries": []})
        empty = _EMPTY_REDIS.format(folder=folder, exported=exported)
        redis = _REAL_REDIS if self.old.redis else empty
        self._prod.install_tool("kubectl", _KUBECTL.format(folder=folder) + redis)
        start: Callable[..., None] = subprocess.Popen.__init__

        def start_after_a_step(process: object, args: Any, *rest: Any, **options: Any) -> None:
            if args[-1] in ("import", "forget"):
                self._step()
            start(process, args, *rest, **options)

        monkeypatch.setattr(subprocess.Popen, "__init__", start_after_a_step)

    def _side_at(self, address: str) -> Side:
        return self.old if address == OLD_ADDRESS else self.new

    def _origins(self, host: str) -> list[Side]:
        addresses = find(self._prod.clouds.cloudflare.store.snapshot(), host).origins
        return [self._side_at(address) for address in addresses]

    def _proxy(self, environ: Any, start_response: Any) -> Any:
        """Act as Cloudflare's proxy, as a WSGI application."""
        request = Request(environ)
        try:
            response = self._origins(request.host)[0].serve(request)
        except ErrorPage as page:
            response = Response(status=page.status)
        return response(environ, start_response)

    def _respond(self, request: httpx2.Request) -> httpx2.Response:
        side, path = self._side_at(request.url.host), request.url.path
        if not (side.is_up and side.has_api):
            raise httpx2.ConnectTimeout("no response")
        if request.method != "GET" and "traefik.io" not in path:  # Users cannot reach these routes.
            self._step()
        if side is self.old:
            return self.old.respond(request)
        if "/configmaps" in path and _is_an_apply(request):
            self._prod.add_config_map(path.rpartition("/")[2], json.loads(request.content)["data"])
            return _ok()
        if "/configmaps" in path or path.endswith(("/version", "/namespaces/honeydue")):
            return self._prod.cluster.respond(request)
        return self.new.respond(request)


def _is_an_apply(request: httpx2.Request) -> bool:
    return bool(request.headers.get("Content-Type") == "application/apply-patch+yaml")


def _ok(**document: Any) -> httpx2.Response:
    return httpx2.Response(200, json=document)
