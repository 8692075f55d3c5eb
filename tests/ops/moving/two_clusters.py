"""An old and a new cluster behind one Cloudflare zone, for tests of the whole `ops move`.

The Kubernetes APIs, `kubectl exec`, Cloudflare and Pulumi's engine are fakes. Redis is real.
"""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final
from unittest import mock
from urllib.parse import urlsplit

import httpx
import pytest
from werkzeug.test import Client

from honeydue.clients.cloudflare import CREATED_BY
from honeydue.clients.kubernetes import lock
from honeydue.clients.kubernetes.client import NAME, NAMESPACE, Response
from honeydue.clients.pulumi.state import ROOT
from honeydue.diagnostics import urls
from honeydue.diagnostics.diagnosis import Finding
from honeydue.k3s import go_yaml
from honeydue.moving.records import parked
from ops.moving import checks, command, json_cluster, pods, sides
from ops.pulumi.cli import Cli
from ops.pulumi.stack import Stack
from ops.release.apply import Outcome
from rehearsal.clouds.cloudflare import FakeCloudflare
from rehearsal.traffic.edge import ErrorPage, find
from tests.support import sample
from tests.support.fake_cluster import NO_RESPONSE, FakeCluster, pod
from tests.support.fake_stack import PlainSettings
from tests.support.redis import PASSWORD, LocalRedis

SETTINGS: Final = sample.settings()
API, APEX, ADMIN = SETTINGS.hosts
_KINDS: Final = {
    "/api/v1": {"services": "Service", "pods": "Pod"},
    "/apis/apps/v1": {"deployments": "Deployment"},
    "/apis/networking.k8s.io/v1": {"ingresses": "Ingress"},
    "/apis/traefik.io/v1alpha1": {"middlewares": "Middleware", "ingressroutes": "IngressRoute"},
}
_LISTS: Final = (
    *("services", "ingresses", "middlewares", "ingressroutes"),
    *("statefulsets", "clusterrolebindings"),
)
"""The kinds that the move lists, and that FakeCluster does not know."""


def _stack_file(*, has_redis: bool) -> str:
    """Return short settings, because a move spends most of its time parsing them."""
    image = {"image": sample.FOREIGN}
    config = {name: sample.CONFIG[name] for name in ("hcloudToken", "cloudflareToken", "dns")}
    config["operator"] = {"apiCidrs": ["203.0.113.7/32"], "sshPublicKey": sample.SSH_KEY}
    config["services"] = {
        "api": {**image, "primary": True, "port": 8000, "hosts": ["api", "@"]},
        "admin": {**image, "port": 8000, "hosts": ["admin"]},
        "worker": {**image, "calls": ["redis"] if has_redis else []},
    }
    sample.STANDBY(config)
    return go_yaml.dump({"config": {f"honeydue:{name}": config[name] for name in config}})


class Killed(BaseException):
    """Stops a command as SIGKILL does: its cleanup cannot change anything either."""


class Side(FakeCluster):
    """A cluster that runs the sample application. Its Deployments scale instantly."""

    def __init__(self, name: str, address: str, redis: LocalRedis | None) -> None:
        super().__init__()
        self.name, self.address, self.redis = name, address, redis
        self.statuses = dict.fromkeys(SETTINGS.hosts, 200)
        """The status that the application returns for each host."""
        self.before_change: Callable[[], None] = lambda: None
        for namespace in ("kube-system", NAMESPACE):
            self.others[f"namespaces/{namespace}"] = {"metadata": {"uid": f"{name}-{namespace}"}}
        for service, hosts in (("api", [API, APEX]), ("admin", [ADMIN])):
            self._add_deployment(service, port=8000)
            backend = {"service": {"name": service, "port": {"number": 8000}}}
            rules = [{"host": host, "http": {"paths": [{"backend": backend}]}} for host in hosts]
            self._add("ingresses", service, {"rules": rules})
            entry_points = {"traefik.ingress.kubernetes.io/router.entrypoints": "web"}
            self.others[f"ingresses/{service}"]["metadata"]["annotations"] = entry_points
        self._add_deployment("worker")
        if redis:
            self._add_deployment("redis", port=int(redis.port))

    def _add(self, plural: str, name: str, spec: dict[str, Any]) -> None:
        metadata = {"name": name, "namespace": NAMESPACE}
        self.others[f"{plural}/{name}"] = {"metadata": metadata, "spec": spec}

    def _add_deployment(self, name: str, port: int = 0) -> None:
        labels = {NAME: name}
        spec = {"containers": [{"name": name, "image": f"registry.test/acme/shop-{name}:1"}]}
        template = {"metadata": {"labels": labels}, "spec": spec}
        self._add("deployments", name, {"selector": {"matchLabels": labels}, "template": template})
        if port:
            ports = [{"port": port, "targetPort": port, "protocol": "TCP"}]
            self._add("services", name, {"type": "ClusterIP", "selector": labels, "ports": ports})
        self.scale(name, 1)

    def scale(self, name: str, replicas: int) -> None:
        spec = self.others[f"deployments/{name}"]["spec"]
        spec["replicas"] = replicas
        self.pods = [other for other in self.pods if other["metadata"]["labels"][NAME] != name]
        for number in range(replicas):
            created = pod(f"{name}-{number}", "honeydue-1", **{NAME: name})
            created["metadata"]["creationTimestamp"] = "2026-12-26T03:00:00Z"
            created["metadata"]["ownerReferences"][0]["name"] = name
            created["spec"] |= spec["template"]["spec"]
            self.pods.append(created)

    @property
    def runs_the_worker(self) -> bool:
        return bool(self.others["deployments/worker"]["spec"]["replicas"])

    def lose(self) -> None:
        self.health = dict.fromkeys(self.servers, NO_RESPONSE)

    def serve(self, request: httpx.Request) -> httpx.Response:
        """Respond as Traefik and the application do, including through an IngressRoute."""
        if self.health:
            return httpx.Response(522)
        if request.url.host in self.statuses:
            return httpx.Response(self.statuses[request.url.host])
        for ingress_route in self._listed("ingressroutes"):
            for route in ingress_route["spec"]["routes"]:
                host, path, header, token = route["match"].split("`")[1::2]
                is_addressed = request.url.host == host and request.url.path.startswith(path)
                if is_addressed and request.headers.get(header) == token:
                    middleware = self.others[f"middlewares/{route['middlewares'][0]['name']}"]
                    headers = middleware["spec"]["headers"]
                    status = self.statuses[headers["customRequestHeaders"]["Host"]]
                    return httpx.Response(status, headers=headers["customResponseHeaders"])
        return httpx.Response(404)

    def _listed(self, plural: str) -> list[Any]:
        return [item for key, item in self.others.items() if key.startswith(f"{plural}/")]

    def _response_for(self, own: Response, method: str, where: str, body: Any) -> Response:
        if not own.ok:
            return own
        if method != "GET" and "traefik.io" not in where:  # Users cannot reach the move's routes.
            self.before_change()
        url = urlsplit(where)
        *_, plural, name = url.path.split("/")
        if method == "PATCH" and "fieldManager=" in url.query:  # a server-side apply
            body["metadata"]["namespace"] = NAMESPACE
            self.others[f"{plural}/{name}"] = body
        elif method == "PATCH" and plural == "deployments":
            self.scale(name, body["spec"]["replicas"])
        elif method == "GET" and (document := self._discovery_or_list(url.path)):
            return Response(200, json.dumps(document))
        return super()._response_for(own, method, where, body)

    def _discovery_or_list(self, path: str) -> dict[str, Any]:
        if path == "/apis":
            versions = [root.removeprefix("/apis/") for root in _KINDS if root != "/api/v1"]
            return {"groups": [{"preferredVersion": {"groupVersion": v}} for v in versions]}
        if path in _KINDS:
            resources = [
                {"name": plural, "kind": kind, "namespaced": True, "verbs": ["list"]}
                for plural, kind in _KINDS[path].items()
            ]
            return {"resources": resources}
        plural = path.rpartition("/")[2]
        return {"items": self._listed(plural)} if plural in _LISTS else {}


class TwoClusters:
    """Production just before the move: the old cluster has the traffic and the worker."""

    def __init__(
        self,
        folder: Path,
        cloudflare: FakeCloudflare,
        monkeypatch: pytest.MonkeyPatch,
        redis: tuple[LocalRedis, LocalRedis] | None = None,
    ) -> None:
        self.old = Side("old", "192.0.2.1", redis[0] if redis else None)
        self.new = Side("new", "192.0.2.9", redis[1] if redis else None)
        self.new.scale("worker", 0)
        self.new.own_the_clock(monkeypatch)
        self.old.before_change = self.new.before_change = self._step
        self.observe: Callable[[], None] = lambda: None
        """Called before each step: a change to a cluster, a Redis import, or a wait."""
        self._steps_left: int | None = None

        self.stack = Stack("prod", folder)
        self.stack.settings = PlainSettings(Cli("prod", folder))
        resources = [{"type": ROOT, "urn": "", "outputs": {"adminKubeconfig": "new.yaml"}}]
        self.stack.backend = mock.Mock(state=lambda: {"resources": resources}, locked=lambda: None)
        self.stack.engine = self.pulumi = mock.Mock(**{"preview.return_value": []})
        self.stack.settings.file.write_text(_stack_file(has_redis=bool(redis)))

        self._cloudflare = cloudflare
        for host in SETTINGS.hosts:
            self._add_record(host, self.old.address, None)
            standby = parked("new", host, SETTINGS.dns.zone)
            self._add_record(standby, self.new.address, f"honeydue-1{CREATED_BY}prod")

        monkeypatch.setattr("ops.pulumi.stack._connect", lambda _: self.new)
        monkeypatch.setattr(sides, "old_cluster", self._connect)
        monkeypatch.setattr(pods, "kubectl", self._kubectl)
        monkeypatch.setattr(urls, "_Transport", lambda: httpx.MockTransport(self._proxy))
        monkeypatch.setattr(urls, "TIMEOUT_SECONDS", 0)
        monkeypatch.setattr(command, "time", mock.Mock(sleep=lambda _: self._step()))
        monkeypatch.setattr(command, "QUIET_MINUTES", range(60))

    def move(self, kubeconfig: str = "", **options: Any) -> Outcome:
        return command.move(self.stack, kubeconfig, yes=True, **options)

    def kill_a_move(self, *, after_steps: int, back: bool) -> bool:
        """Run a move that is killed after this many steps. Return False if it finishes first."""
        self._steps_left = after_steps
        try:
            self.move(back=back)
        except Killed:
            # tests/ops/cluster/test_lock.py shows that a dead process's lock is ignored.
            self.new.others.pop(f"configmaps/{lock.NAME}", None)
            return True
        finally:
            self._steps_left = None
        return False

    def findings(self) -> list[Finding]:
        """Return the problems with the move that `ops status` reports."""
        lines = checks.check(self.stack, self.new, self.stack.settings.services)
        return [line for line in lines if isinstance(line, Finding)]

    @property
    def serving(self) -> set[str]:
        """The clusters that DNS sends users to."""
        return {side.name for host in SETTINGS.hosts for side in self._origins(host)}

    @property
    def working(self) -> set[str]:
        """The clusters that run the worker."""
        return {side.name for side in (self.old, self.new) if side.runs_the_worker}

    def _step(self) -> None:
        self.observe()
        if self._steps_left == 0:
            raise Killed
        if self._steps_left:
            self._steps_left -= 1

    def _add_record(self, name: str, address: str, comment: str | None) -> None:
        record = {"name": name, "type": "A", "content": address, "proxied": True, "ttl": 1}
        response = Client(self._cloudflare.wsgi_app).post(
            f"/client/v4/zones/{SETTINGS.dns.zone_id}/dns_records",
            json=record | {"comment": comment},
            headers={"Authorization": f"Bearer {sample.CONFIG['cloudflareToken']}"},
        )
        assert response.status_code == 200

    def _origins(self, host: str) -> list[Side]:
        addresses = find(self._cloudflare.app.store.snapshot(), host).origins
        return [side for side in (self.old, self.new) if side.address in addresses]

    def _proxy(self, request: httpx.Request) -> httpx.Response:
        try:
            return self._origins(request.url.host)[0].serve(request)
        except ErrorPage as page:
            return httpx.Response(page.status)

    def _connect(self, kubeconfig: str) -> json_cluster.Cluster:
        return json_cluster.Cluster({"old": self.old, "new": self.new}[Path(kubeconfig).stem])

    def _kubectl(
        self, side: Side, *arguments: str, stdin: bytes
    ) -> subprocess.CompletedProcess[bytes]:
        """Run `kubectl exec`. Only Redis's image has any tools."""
        if not side.redis or "redis-0" not in arguments:
            return subprocess.CompletedProcess(arguments, 1, b"", b"executable file not found")
        if arguments[-1] in ("import", "forget"):
            self._step()
        words = arguments[arguments.index("--") + 1 :]
        variables = {"PATH": os.environ["PATH"], "REDISCLI_AUTH": PASSWORD}
        return subprocess.run(words, env=variables, input=stdin, capture_output=True, check=False)
