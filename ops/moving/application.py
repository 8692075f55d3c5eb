"""Discovers the application in the old cluster: its objects and their relationships."""

from __future__ import annotations

import json
import re
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from functools import cached_property, partial
from typing import Final
from urllib.parse import unquote

from honeydue.clients.kubernetes.client import NAMESPACE
from honeydue.config.loading.service_parsing import RESERVED
from honeydue.config.models.services import REDIS
from honeydue.errors import OpsError
from honeydue.local.threads import map_concurrently
from ops.moving import routes, workloads
from ops.moving.json_cluster import JsonCluster, JsonObject, dig, name_of
from ops.moving.redis import RedisServer
from ops.moving.routes import IngressRule
from ops.moving.workloads import Workload, repository_of

REDIS_PASSWORD: Final = "$(REDIS_PASSWORD)"
REDIS_URL: Final = f"redis://:{REDIS_PASSWORD}@{REDIS}:6379/0"
"""The Redis URL that the new cluster gives to a service configured with `calls: [redis]`."""
_RUNTIME_KINDS: Final = ("Event", "Endpoints", "EndpointSlice", "PodMetrics", "Lease")
"""Kinds that Kubernetes generates at runtime, and that are never imported."""
_REDIS_URL: Final = r"rediss?://(?:([^:@/]*)(?::(.*))?@)?([^/:?]+)(?::\d+)?(?:/(\d*))?"


class OldApplication:
    """The application's Kubernetes objects in the old cluster. Methods raise OpsError."""

    def __init__(self, cluster: JsonCluster, hosts: Sequence[str], *, tls: bool) -> None:
        """Find the application behind the first of `hosts` that the cluster serves.

        The workload that serves this host becomes `primary`, the application's main workload. `tls`
        is True if Cloudflare connects to the cluster on port 443.
        """
        self.cluster, self.tls, self.rules = cluster, tls, routes.rules_of(cluster)
        served = (rule for host in hosts for rule in self.rules_for(host) if rule.service)
        if not (entrance := next(served, None)):
            what = f"no Ingress or IngressRoute in the old cluster serves {' or '.join(hosts)}"
            raise OpsError(
                what,
                "check honeydue:dns.zone against the old cluster's hosts: kubectl get ingress -A",
            )
        self.host, self.namespace = entrance.host, entrance.namespace
        self.unread: list[str] = []
        """The Kubernetes API paths whose list requests failed."""
        self.objects = self._list_everything()
        self.workloads = [
            Workload(cluster, self.objects, manifest)
            for kind in workloads.KINDS
            for manifest in self.objects[kind].values()
            if not self.has_owner(manifest)
        ]
        if not (primary := self.behind(entrance.service)):
            what = (
                f"{self.host} routes to the Service {entrance.service}, which selects no Deployment"
            )
            raise OpsError(what, f"kubectl -n {self.namespace} describe service {entrance.service}")
        self.primary = primary

    def rules_for(self, host: str) -> list[IngressRule]:
        return routes.effective_rules(self.rules, host, tls=self.tls)

    def behind(self, service: str) -> Workload | None:
        """Return the workload that a Service selects, preferring the one with the most replicas."""
        selected = [w for w in self.workloads if service in map(name_of, w.services)]
        return max(selected, key=lambda w: w.manifest["spec"].get("replicas", 1), default=None)

    def has_owner(self, item: JsonObject) -> bool:
        """Return whether a Kubernetes object has an owner in the application's namespace."""
        owners = item["metadata"].get("ownerReferences") or ()
        return any(owner["name"] in self.objects.get(owner["kind"], ()) for owner in owners)

    def _list_everything(self) -> dict[str, dict[str, JsonObject]]:
        """Return every Kubernetes object in the application's namespace, by kind and name."""
        groups = self.cluster.request("GET", "/apis").json["groups"]
        roots = ["/api/v1", *(f"/apis/{g['preferredVersion']['groupVersion']}" for g in groups)]

        def items(path: str, field: str) -> list[JsonObject]:
            response = self.cluster.try_request("GET", path)
            for _ in range(3):  # The first list request for a kind may return 429.
                if not response.status:
                    time.sleep(1)
                    response = self.cluster.try_request("GET", path)
            if not response.ok and "metrics.k8s.io" not in path:
                self.unread.append(path)
            return list(response.json[field] or ()) if response.ok else []

        def of_group(root: str) -> list[JsonObject]:
            return [
                {**item, "kind": resource["kind"]}
                for resource in items(root, "resources")
                if resource["namespaced"] and "list" in resource["verbs"]
                if resource["kind"] not in _RUNTIME_KINDS
                for item in items(f"{root}/namespaces/{self.namespace}/{resource['name']}", "items")
            ]

        objects: dict[str, dict[str, JsonObject]] = defaultdict(dict)
        for group in map_concurrently(of_group, roots):
            for item in group:
                objects[item["kind"]][name_of(item)] = item
        return objects

    # Workloads that become services

    @cached_property
    def prefix(self) -> str:
        """Return the prefix of the application's image names, or "" if there is no such prefix.

        If the main workload runs `ghcr.io/acme/shop-api`, the prefix is `ghcr.io/acme/shop`.
        """
        parts = re.fullmatch(
            r"([^/]+[.:][^/]+/[^/]+/[^/]+)-[a-z0-9]+", repository_of(self.primary.image)
        )
        return parts[1] if parts else ""

    def stage_of(self, workload: Workload) -> str:
        """Infer a workload's Dockerfile stage from the suffix of its image name.

        If the application's images start with `ghcr.io/acme/shop`, the stage of
        `ghcr.io/acme/shop-worker` is `worker`. Return "" for an image without the application's
        prefix.
        """
        start, repository = f"{self.prefix}-", repository_of(workload.image)
        return repository.removeprefix(start) if repository.startswith(start) else ""

    def skip_reason(self, workload: Workload) -> str:
        """Return why a workload cannot be imported as a service, or "" if it can."""
        if workload is self.primary:
            return ""
        if workload is self.redis_workload:
            return "the new cluster has its own Redis"
        if workload.has_a_volume:
            return "services cannot have persistent volumes"
        if workload.kind in ("StatefulSet", "DaemonSet"):
            return "this kind of workload is not supported"
        if workload.kind == "Job" and not workload.is_a_migration:
            return "it is a one-off Job, not a migration"
        if "@every" in workload.manifest["spec"].get("schedule", ""):
            return "its schedule has no cron equivalent"
        if workload.is_a_migration and len(self._migrations(workload.image)) > 1:
            return (
                "migration Jobs use different commands; "
                "set the correct one as a service's preDeploy"
            )
        return ""

    def _migrations(self, image: str) -> set[tuple[str, ...]]:
        """Return the distinct commands of the migration Jobs that use this image."""
        jobs = [w for w in self.workloads if repository_of(w.image) == repository_of(image)]
        return {tuple(job.command) for job in jobs if job.is_a_migration}

    @cached_property
    def importable(self) -> dict[str, Workload]:
        """Return the old cluster's workloads that can be imported, by their new service names.

        The application's main workload comes first. If several migration Jobs use the same image
        repository, only the latest is included.

        A Deployment that runs the image `shop-worker` becomes the service `worker`. This program
        names the images that it builds after their service, so the image's name stays the same.
        """
        wanted = [w for w in self.workloads if w.kind != "Job" and not self.skip_reason(w)]
        jobs = [w for w in self.workloads if w.kind == "Job" and not self.skip_reason(w)]
        jobs.sort(key=lambda job: job.manifest["metadata"]["creationTimestamp"])
        wanted += {repository_of(job.image): job for job in jobs}.values()
        wanted.sort(key=lambda w: (w is not self.primary, w.name != self.stage_of(w)))
        importable: dict[str, Workload] = {}
        application = self.prefix.rpartition("/")[2]
        for workload in wanted:
            name = "migrate" if workload.kind == "Job" else workload.name
            name = re.sub("^[^a-z]+", "", name.removeprefix(f"{application}-")).replace(".", "-")
            name = name[:34].strip("-") or "service"
            stage = self.stage_of(workload) if workload.kind == "Deployment" else ""
            names = (stage, name, f"{name}-{len(importable)}")
            importable[next(n for n in names if n and n not in (*importable, *RESERVED))] = workload
        return importable

    def service_behind(self, service: str) -> str:
        workload = self.behind(service)
        return next((name for name in self.importable if self.importable[name] is workload), "")

    def target_port(self, service: str, port: int | str | None) -> int | None:
        """Return the container port that this Service port routes to."""
        workload, ports = (
            self.behind(service),
            dig(self.objects, "Service", service, "spec", "ports"),
        )
        chosen = (p for p in ports or () if port in (p["port"], p.get("name"), None))
        target = dig(next(chosen, None), "targetPort")
        return workload.port_number(target) if workload else None

    def port_of(self, workload: Workload) -> int | None:
        """Return a Deployment's main container port, or None if it has no known port.

        Prefer the port that an Ingress routes to, then a Service's target port, then the port of an
        HTTP probe.
        """
        names = [name_of(service) for service in workload.services]
        rules = [r for r in self.rules if r.namespace == self.namespace and r.service in names]
        rules.sort(key=lambda rule: (rule.host != self.host, len(rule.path)))
        ports = [self.target_port(rule.service, rule.port) for rule in rules]
        ports += [self.target_port(name, None) for name in names]
        ports += [workload.port_number(request["port"]) for request in http_probes(workload)]
        if workload.kind != "Deployment":
            return None
        return next((port for port in ports if port), None)

    # In-cluster addresses

    def services_in(self, text: str, variable: str = "") -> list[str]:
        """Return the Services of this namespace whose address appears in `text`."""
        services = self.objects["Service"]
        return [name for name in services if self._address(services[name], variable).search(text)]

    def uses_redis(self, text: str, variable: str = "") -> bool:
        if not self.redis:
            return False
        is_its_password = "REDIS" in variable.upper() and text.strip() == self.redis.password != ""
        return is_its_password or bool(self._address(self.redis_service, variable).search(text))

    def translated(self, text: str, variable: str = "", *, domain: str = "") -> str:
        """Replace the old cluster's Service addresses in `text` with those of the new cluster.

        `variable` is the name of the environment variable whose value is `text`. If it is given,
        Redis connection settings are converted too. `domain` is a DNS suffix to append to each new
        Service name, for clients in another namespace.
        """
        if variable and self.redis:
            if self.uses_redis(text, variable):
                return self._for_the_new_redis(text.strip(), variable, self.redis)
            if re.fullmatch(r"REDIS_(\w+_)?(DB|DATABASE)", variable) and text.isdigit():
                return str(self.redis.number_in_the_new_cluster(int(text)))
            if variable == "REDIS_PORT":
                return "6379"
        for service in self.services_in(text, variable):
            if service_name := self.service_behind(service):
                address = self._address(self.objects["Service"][service], variable)
                text = address.sub(partial(self._new_address, service, service_name, domain), text)
        return text

    def for_traefik(self, spec: JsonObject) -> JsonObject:
        """Return a Traefik middleware's spec with Service addresses for the new cluster.

        The addresses include the namespace, because Traefik runs in a different one.
        """
        return json.loads(self.translated(json.dumps(spec), domain=f".{NAMESPACE}.svc"))

    def ports_in(self, text: str, variable: str, service: str) -> set[int | None]:
        """Find this Service's addresses in `text`, and return the container ports they reach."""
        matches = self._address(self.objects["Service"][service], variable).finditer(text)
        return {self.target_port(service, int(m["port"]) if m["port"] else None) for m in matches}

    def _new_address(
        self, service: str, service_name: str, domain: str, address: re.Match[str]
    ) -> str:
        port = int(address["port"]) if address["port"] else None
        target = self.target_port(service, port or 80) or port
        is_needed = port or target not in (None, self.port_of(self.importable[service_name]))
        return f"{service_name}{domain}:{target}" if is_needed else service_name + domain

    def _for_the_new_redis(self, text: str, variable: str, redis: RedisServer) -> str:
        if text == redis.password:
            return REDIS_PASSWORD
        if url := re.match(_REDIS_URL, text):
            number = redis.number_in_the_new_cluster(int(url[4] or 0))
            if variable == "REDIS_URL" and redis.ignores_its_url:
                number = 0
            return f"{REDIS_URL.removesuffix('0')}{number}{text[url.end() :]}"
        address = self._address(self.redis_service, variable)
        return address.sub(lambda match: f"{REDIS}:6379" if match["port"] else REDIS, text)

    def _address(self, service: JsonObject, variable: str) -> re.Pattern[str]:
        """Return a pattern that matches the addresses of a Service.

        A bare Service name may be a common word, so it matches in only three cases: as a URL's
        host, as `name:port` with one of the Service's ports, or as the whole value of an
        environment variable whose name (`variable`) contains HOST, ADDR or SERVER.
        """
        name, namespace = (re.escape(service["metadata"][key]) for key in ("name", "namespace"))
        ports = "|".join(str(port["port"]) for port in service["spec"].get("ports") or ()) or "0"
        pod = r"(?:[a-z0-9-]+\.)?" if service["spec"].get("clusterIP") == "None" else ""
        forms = [rf"{pod}{name}\.{namespace}(?:\.svc(?:\.cluster\.local\.?)?)?"]
        if re.fullmatch(r"[\d.]+", address := service["spec"].get("clusterIP", "")):
            forms.append(re.escape(address))
        if service["metadata"]["namespace"] == self.namespace:
            forms += [rf"(?:(?<=://)|(?<=@)){name}(?!:\D)", rf"{pod}{name}(?=:(?:{ports})\b)"]
            if re.search("HOST|ADDR|SERVER", variable.upper()):
                forms.append(rf"^{name}$")
        return re.compile(rf"(?<![\w.-])(?:{'|'.join(forms)})(?![\w.@-])(?::(?P<port>\d+))?")

    # Redis

    @cached_property
    def redis_service(self) -> JsonObject:
        """Return the Kubernetes Service of the application's Redis, or None if not found.

        Prefer a Service whose address is in the main workload's configuration. If that workload
        configures no Redis address, use any Redis Service in the application's namespace.
        """
        services = [
            service
            for service in self.cluster.all("Service", "")
            if service["spec"].get("selector")
            if any(_is_for_redis(port, service) for port in service["spec"].get("ports") or ())
        ]
        values = list(self._values_of_the_primary())
        named = [s for s in services if any(self._address(s, n).search(text) for n, text in values)]
        if not named and not any(re.match(r"REDIS_(URL|HOST|ADDR)", name) for name, _ in values):
            named = [s for s in services if s["metadata"]["namespace"] == self.namespace]
        return next(iter(named), None)

    @property
    def redis_workload(self) -> Workload | None:
        is_in_namespace = dig(self.redis_service, "metadata", "namespace") == self.namespace
        return self.behind(name_of(self.redis_service)) if is_in_namespace else None

    @cached_property
    def redis(self) -> RedisServer | None:
        """Connect to the application's Redis server. Return None if there is no such server.

        Try every Redis password in the main workload's configuration, because it is unknown which
        one the application uses.
        """
        if not self.redis_service:
            return None
        values = list(self._values_of_the_primary())
        if self.primary.running:
            values += self.primary.running.variables("1").items()
        urls = [url for _, text in values if (url := re.match(_REDIS_URL, text.strip()))]
        credentials = [(unquote(url[1] or ""), unquote(url[2] or "")) for url in urls]
        credentials += [
            ("", text.strip()) for n, text in values if re.search("(?i)REDIS.*(PASS|AUTH)", n)
        ]
        from_url = [int(urls[0][4] or 0)] if urls else []
        numbers = [int(text) for name, text in values if name == "REDIS_DB" and text.isdigit()]
        metadata = self.redis_service["metadata"]
        server = RedisServer.behind(
            self.cluster, metadata["namespace"], metadata["name"], credentials
        )
        server.find_the_main_database(from_url, numbers)
        return server

    def _values_of_the_primary(self) -> Iterator[tuple[str, str]]:
        variables = sorted(self.primary.variables.items(), key=lambda item: item[0] != "REDIS_URL")
        yield from ((name, value.text) for name, value in variables)
        yield from ((value.key, value.text) for value in self.primary.files.values())


def http_probes(workload: Workload) -> list[JsonObject]:
    """Return the `httpGet` actions of the workload's probes, starting with the readiness probe."""
    kinds = ("readinessProbe", "startupProbe", "livenessProbe")
    return [request for kind in kinds if (request := dig(workload.container, kind, "httpGet"))]


def _is_for_redis(port: JsonObject, service: JsonObject) -> bool:
    has_redis_name = re.search("redis|valkey", f"{port.get('name')} {name_of(service)}")
    is_auxiliary = re.search(
        "metrics|export|sentinel|insight|commander|ui", f"{port.get('name')} {name_of(service)}"
    )
    return 6379 in (port["port"], port["targetPort"]) or bool(has_redis_name and not is_auxiliary)
