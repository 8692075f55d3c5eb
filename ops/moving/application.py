"""The application in the old cluster: the objects of its namespace, and how they fit together."""

from __future__ import annotations

import json
import re
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import cached_property, partial
from typing import Final
from urllib.parse import unquote

from honeydue.clients.kubernetes import NAMESPACE
from honeydue.config.service_parsing import RESERVED
from honeydue.config.services import REDIS
from honeydue.errors import OpsError
from ops.moving import routes, workloads
from ops.moving.json_cluster import Cluster, Object, dig, name_of
from ops.moving.redis import RedisServer
from ops.moving.routes import IngressRule
from ops.moving.workloads import Workload, repository_of

REDIS_PASSWORD: Final = "$(REDIS_PASSWORD)"
REDIS_URL: Final = f"redis://:{REDIS_PASSWORD}@{REDIS}:6379/0"
"""What a row gets with `calls: [redis]`."""
_RECORDS: Final = ("Event", "Endpoints", "EndpointSlice", "PodMetrics", "Lease")
"""Kinds in which Kubernetes writes down what happens. Nobody declares them."""
_REDIS_URL: Final = r"rediss?://(?:([^:@/]*)(?::(.*))?@)?([^/:?]+)(?::\d+)?(?:/(\d*))?"


class OldApplication:
    """Raises OpsError."""

    def __init__(self, cluster: Cluster, hosts: Sequence[str], *, tls: bool) -> None:
        """`hosts`: the first of them that the cluster serves is the primary's. `tls`: Cloudflare
        asks port 443."""
        self.cluster, self.tls, self.rules = cluster, tls, routes.rules_of(cluster)
        served = (rule for host in hosts for rule in self.rules_for(host) if rule.service)
        if not (entrance := next(served, None)):
            what = f"no Ingress or IngressRoute of the old cluster has {' or '.join(hosts)}"
            raise OpsError(what, "compare honeydue:dns.zone with: kubectl get ingress -A")
        self.host, self.namespace = entrance.host, entrance.namespace
        self.unread: list[str] = []
        """The kinds of objects that the cluster did not list."""
        self.objects = self._list_everything()
        self.workloads = [
            Workload(cluster, self.objects, manifest)
            for kind in workloads.KINDS
            for manifest in self.objects[kind].values()
            if not self.is_derived(manifest)
        ]
        if not (primary := self.behind(entrance.service)):
            what = f"{self.host} leads to the Service {entrance.service}, and that to no Deployment"
            raise OpsError(what, f"kubectl -n {self.namespace} describe service {entrance.service}")
        self.primary = primary

    def rules_for(self, host: str) -> list[IngressRule]:
        return routes.in_force(self.rules, host, tls=self.tls)

    def behind(self, service: str) -> Workload | None:
        """The workload whose pods this Service selects. Of several, the one with most of them."""
        selected = [w for w in self.workloads if service in map(name_of, w.services)]
        return max(selected, key=lambda w: w.manifest["spec"].get("replicas", 1), default=None)

    def is_derived(self, item: Object) -> bool:
        """True for what a controller has made of another object of this namespace."""
        owners = item["metadata"].get("ownerReferences") or ()
        return any(owner["name"] in self.objects.get(owner["kind"], ()) for owner in owners)

    def _list_everything(self) -> dict[str, dict[str, Object]]:
        """Asks the cluster which kinds there are, so that none is missed."""
        groups = self.cluster.request("GET", "/apis").json["groups"]
        roots = ["/api/v1", *(f"/apis/{g['preferredVersion']['groupVersion']}" for g in groups)]

        def items(path: str, field: str) -> list[Object]:
            answer = self.cluster.try_request("GET", path)
            for _ in range(3):  # A kind that nobody has listed before answers 429 at first.
                if not answer.status:
                    time.sleep(1)
                    answer = self.cluster.try_request("GET", path)
            if not answer.ok and "metrics.k8s.io" not in path:
                self.unread.append(path)
            return list(answer.json[field] or ()) if answer.ok else []

        def of_group(root: str) -> list[Object]:
            return [
                {**item, "kind": resource["kind"]}
                for resource in items(root, "resources")
                if resource["namespaced"] and "list" in resource["verbs"]
                if resource["kind"] not in _RECORDS
                for item in items(f"{root}/namespaces/{self.namespace}/{resource['name']}", "items")
            ]

        objects: dict[str, dict[str, Object]] = defaultdict(dict)
        with ThreadPoolExecutor(8) as pool:
            for item in (item for group in pool.map(of_group, roots) for item in group):
                objects[item["kind"]][name_of(item)] = item
        return objects

    # Rows

    @cached_property
    def prefix(self) -> str:
        """`gitea.treytartt.com/admin/honeydue`, when the primary's image is that and `-api`."""
        parts = re.fullmatch(
            r"([^/]+[.:][^/]+/[^/]+/[^/]+)-[a-z0-9]+", repository_of(self.primary.image)
        )
        return parts[1] if parts else ""

    def stage_of(self, workload: Workload) -> str:
        """`worker` for the image `<prefix>-worker`. Empty for any other image."""
        start, repository = f"{self.prefix}-", repository_of(workload.image)
        return repository.removeprefix(start) if repository.startswith(start) else ""

    def why_no_row(self, workload: Workload) -> str:
        """Empty for a workload that becomes one."""
        if workload is self.primary:
            return ""
        reasons = {
            "the new cluster has a Redis of its own": workload is self.redis_workload,
            "its data is on a volume, which no row may have": workload.has_a_volume,
            "no row is of this kind": workload.kind in ("StatefulSet", "DaemonSet"),
            "it ran once, and is no migration": workload.kind == "Job"
            and not workload.is_a_migration,
            "no cron line says its schedule": "@every"
            in workload.manifest["spec"].get("schedule", ""),
            "another Job migrates differently; give a row the right command as preDeploy": (
                workload.is_a_migration and len(self._migrations(workload.image)) > 1
            ),
        }
        return next((reason for reason in reasons if reasons[reason]), "")

    def _migrations(self, image: str) -> set[tuple[str, ...]]:
        """The commands with which this image has migrated."""
        jobs = [w for w in self.workloads if repository_of(w.image) == repository_of(image)]
        return {tuple(job.command) for job in jobs if job.is_a_migration}

    @cached_property
    def rows(self) -> dict[str, Workload]:
        """By the names of their rows, the primary first. A row that an image is named after has
        that name, so that the image keeps its own. Of the runs of a migration, the last counts."""
        wanted = [w for w in self.workloads if w.kind != "Job" and not self.why_no_row(w)]
        jobs = [w for w in self.workloads if w.kind == "Job" and not self.why_no_row(w)]
        jobs.sort(key=lambda job: job.manifest["metadata"]["creationTimestamp"])
        wanted += {repository_of(job.image): job for job in jobs}.values()
        wanted.sort(key=lambda w: (w is not self.primary, w.name != self.stage_of(w)))
        rows: dict[str, Workload] = {}
        application = self.prefix.rpartition("/")[2]
        for workload in wanted:
            name = "migrate" if workload.kind == "Job" else workload.name
            name = re.sub("^[^a-z]+", "", name.removeprefix(f"{application}-")).replace(".", "-")
            name = name[:34].strip("-") or "row"
            stage = self.stage_of(workload) if workload.kind == "Deployment" else ""
            names = (stage, name, f"{name}-{len(rows)}")
            rows[next(n for n in names if n and n not in (*rows, *RESERVED))] = workload
        return rows

    def row_behind(self, service: str) -> str:
        workload = self.behind(service)
        return next((name for name in self.rows if self.rows[name] is workload), "")

    def target_port(self, service: str, port: int | str | None) -> int | None:
        """The container's port to which this port of a Service leads."""
        workload, ports = (
            self.behind(service),
            dig(self.objects, "Service", service, "spec", "ports"),
        )
        chosen = (p for p in ports or () if port in (p["port"], p.get("name"), None))
        target = dig(next(chosen, None), "targetPort")
        return workload.port_number(target) if workload else None

    def port_of(self, workload: Workload) -> int | None:
        """The one that gets users' requests, or else other requests, or else a probe's."""
        names = [name_of(service) for service in workload.services]
        rules = [r for r in self.rules if r.namespace == self.namespace and r.service in names]
        rules.sort(key=lambda rule: (rule.host != self.host, len(rule.path)))
        ports = [self.target_port(rule.service, rule.port) for rule in rules]
        ports += [self.target_port(name, None) for name in names]
        ports += [workload.port_number(request["port"]) for request in http_probes(workload)]
        return next(filter(None, ports), None) if workload.kind == "Deployment" else None

    # Addresses inside of the cluster

    def services_in(self, text: str, variable: str = "") -> list[str]:
        """The Services of its namespace whose address is in a value."""
        services = self.objects["Service"]
        return [name for name in services if self._address(services[name], variable).search(text)]

    def uses_redis(self, text: str, variable: str = "") -> bool:
        if not self.redis:
            return False
        is_its_password = "REDIS" in variable.upper() and text.strip() == self.redis.password != ""
        return is_its_password or bool(self._address(self.redis_service, variable).search(text))

    def translated(self, text: str, variable: str = "", *, domain: str = "") -> str:
        """A value with the addresses of the new cluster. For a variable, with its Redis, too.
        `domain` follows the name of a row."""
        if variable and self.redis:
            if self.uses_redis(text, variable):
                return self._for_the_new_redis(text.strip(), variable, self.redis)
            if re.fullmatch(r"REDIS_(\w+_)?(DB|DATABASE)", variable) and text.isdigit():
                return str(self.redis.number_in_the_new_cluster(int(text)))
            if variable == "REDIS_PORT":
                return "6379"
        for service in self.services_in(text, variable):
            if row := self.row_behind(service):
                address = self._address(self.objects["Service"][service], variable)
                text = address.sub(partial(self._of_a_row, service, row, domain), text)
        return text

    def for_traefik(self, spec: Object) -> Object:
        """A middleware's. Traefik is in another namespace."""
        return json.loads(self.translated(json.dumps(spec), domain=f".{NAMESPACE}.svc"))

    def ports_in(self, text: str, variable: str, service: str) -> set[int | None]:
        """The ports of the containers to which a value leads by this Service."""
        matches = self._address(self.objects["Service"][service], variable).finditer(text)
        return {self.target_port(service, int(m["port"]) if m["port"] else None) for m in matches}

    def _of_a_row(self, service: str, row: str, domain: str, address: re.Match[str]) -> str:
        port = address["port"] and int(address["port"])
        target = self.target_port(service, port or 80) or port
        is_needed = port or target not in (None, self.port_of(self.rows[row]))
        return f"{row}{domain}:{target}" if is_needed else row + domain

    def _for_the_new_redis(self, text: str, variable: str, redis: RedisServer) -> str:
        if text == redis.password:
            return REDIS_PASSWORD
        if url := re.match(_REDIS_URL, text):
            number = redis.number_in_the_new_cluster(int(url[4] or 0))
            number = 0 if variable == "REDIS_URL" and redis.ignores_its_url else number
            return f"{REDIS_URL.removesuffix('0')}{number}{text[url.end() :]}"
        address = self._address(self.redis_service, variable)
        return address.sub(lambda match: f"{REDIS}:6379" if match["port"] else REDIS, text)

    def _address(self, service: Object, variable: str) -> re.Pattern[str]:
        """A Service's name alone is a common word. It counts only in a URL, before one of its
        ports, or as the whole value of a variable that holds a host."""
        name, namespace = (re.escape(service["metadata"][key]) for key in ("name", "namespace"))
        ports = "|".join(str(port["port"]) for port in service["spec"].get("ports") or ()) or "0"
        pod = r"(?:[a-z0-9-]+\.)?" if service["spec"].get("clusterIP") == "None" else ""
        forms = [rf"{pod}{name}\.{namespace}(?:\.svc(?:\.cluster\.local\.?)?)?"]
        if re.fullmatch(r"[\d.]+", address := service["spec"].get("clusterIP", "")):
            forms.append(re.escape(address))
        if service["metadata"]["namespace"] == self.namespace:
            forms += [rf"(?:(?<=://)|(?<=@)){name}(?!:\D)", rf"{pod}{name}(?=:(?:{ports})\b)"]
            forms += [rf"^{name}$"] if re.search("HOST|ADDR|SERVER", variable.upper()) else []
        return re.compile(rf"(?<![\w.-])(?:{'|'.join(forms)})(?![\w.@-])(?::(?P<port>\d+))?")

    # Its Redis

    @cached_property
    def redis_service(self) -> Object:
        """The one that the primary names, or else the only one beside it. None without one."""
        services = [
            service
            for service in self.cluster.all("Service", "")
            if service["spec"].get("selector")
            if any(_is_for_redis(port, service) for port in service["spec"].get("ports") or ())
        ]
        values = [*self._values_of_the_primary()]
        named = [s for s in services if any(self._address(s, n).search(text) for n, text in values)]
        if not named and not any(re.match(r"REDIS_(URL|HOST|ADDR)", name) for name, _ in values):
            named = [s for s in services if s["metadata"]["namespace"] == self.namespace]
        return next(iter(named), None)

    @property
    def redis_workload(self) -> Workload | None:
        is_beside = dig(self.redis_service, "metadata", "namespace") == self.namespace
        return self.behind(name_of(self.redis_service)) if is_beside else None

    @cached_property
    def redis(self) -> RedisServer | None:
        """Only the application knows which of its variables wins, so Redis is asked with each."""
        if not self.redis_service:
            return None
        values = [*self._values_of_the_primary()]
        if self.primary.running:
            values += self.primary.running.variables("1").items()
        urls = [url for _, text in values if (url := re.match(_REDIS_URL, text.strip()))]
        credentials = [(unquote(url[1] or ""), unquote(url[2] or "")) for url in urls]
        credentials += [
            ("", text.strip()) for n, text in values if re.search("(?i)REDIS.*(PASS|AUTH)", n)
        ]
        of_the_url = [int(url[4] or 0) for url in urls[:1]]
        numbers = [int(text) for name, text in values if name == "REDIS_DB" and text.isdigit()]
        about = self.redis_service["metadata"]
        server = RedisServer.behind(self.cluster, about["namespace"], about["name"], credentials)
        server.find_the_main_database(of_the_url, numbers)
        return server

    def _values_of_the_primary(self) -> Iterator[tuple[str, str]]:
        variables = sorted(self.primary.variables.items(), key=lambda item: item[0] != "REDIS_URL")
        yield from ((name, value.text) for name, value in variables)
        yield from ((value.key, value.text) for value in self.primary.files.values())


def http_probes(workload: Workload) -> list[Object]:
    """The requests of its probes, that for readiness first."""
    kinds = ("readinessProbe", "startupProbe", "livenessProbe")
    return [request for kind in kinds if (request := dig(workload.container, kind, "httpGet"))]


def _is_for_redis(port: Object, service: Object) -> bool:
    is_named_so = re.search("redis|valkey", f"{port.get('name')} {name_of(service)}")
    is_beside_it = re.search(
        "metrics|export|sentinel|insight|commander|ui", f"{port.get('name')} {name_of(service)}"
    )
    return 6379 in (port["port"], port["targetPort"]) or bool(is_named_so and not is_beside_it)
