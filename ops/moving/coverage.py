"""Reports the parts of the old cluster's application that the stack's settings do not cover.

A Kubernetes object is reported unless it has a known equivalent in the new cluster, so unknown
kinds, fields and annotations are reported too. The report never includes the values of variables or
secrets.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final

from pydantic.alias_generators import to_snake

from honeydue.application.pods import PodConfiguration, pod_spec
from honeydue.clients.kubernetes.log_lines import sanitize
from honeydue.clients.registry import read_only_credentials
from honeydue.config.models import middlewares, services
from honeydue.config.models.services import Service
from honeydue.config.models.settings import Settings
from honeydue.config.models.variables import OF_REDIS
from ops.moving import calls, routes, workloads
from ops.moving.application import REDIS_PASSWORD, REDIS_URL, OldApplication
from ops.moving.json_cluster import JsonObject, dig, name_of
from ops.moving.pods import selects
from ops.moving.routes import IngressRule
from ops.moving.take_over import admits_only_cloudflare, rbac_rules, users_of
from ops.moving.values import holds_a_secret
from ops.moving.workloads import Workload, expand
from ops.setup.plaintext import KNOWN_AS_PLAIN
from ops.terminal import aligned

_BOOKKEEPING: Final = (
    *("kubectl.kubernetes.io/", "deployment.kubernetes.io/", "kubernetes.io/change-cause"),
    *("kubernetes.io/ingress.class", "meta.helm.sh/", "checksum/", "batch.kubernetes.io/"),
    *(routes.ANNOTATION + name for name in ("middlewares", "entrypoints", "tls")),
)
"""Prefixes of annotations that are not reported as missing from the new cluster.

They either have no effect, or are compared separately.
"""
_COMPARED: Final = {
    *("containers", "initContainers", "volumes", "volumeMounts", "env", "envFrom", "ports"),
    *("command", "args", "resources", "serviceAccount", "serviceAccountName", "restartPolicy"),
    *("readinessProbe", "livenessProbe", "startupProbe"),
}
"""Pod and container fields that the generic comparison of old and new pod specs skips.

Each either has its own comparison, or always has an equivalent in the new cluster.
"""
_API_DEFAULTS: Final = {
    **{"dnsPolicy": "ClusterFirst", "schedulerName": "default-scheduler"},
    **{"terminationMessagePath": "/dev/termination-log", "terminationMessagePolicy": "File"},
}
_OF_EVERY_NAMESPACE: Final = {("ConfigMap", "kube-root-ca.crt"), ("ServiceAccount", "default")}
_NO_COUNTERPART: Final = "has no counterpart"

Line = tuple[str, str]
"""An object of the old cluster, and the part of it that was not imported."""


def as_text(lines: list[Line]) -> str:
    """Format the list of what was not imported from the old cluster. Return "" if it is empty."""
    body = aligned([(sanitize(title), sanitize(detail)) for title, detail in lines])
    return "\n    ".join(["Not imported from the old cluster:", *body]) if body else ""


class CoverageReport:
    """Finds the parts of the old cluster's application that the stack's settings do not cover."""

    def __init__(self, old: OldApplication, settings: Settings) -> None:
        self._old, self._settings, self._services = old, settings, settings.services
        self._middlewares = routes.MiddlewareObjects(old.cluster)
        self._counterparts = {
            workload: declared
            for name, workload in old.importable.items()
            if (declared := self._counterpart(name, workload))
        }
        self._used = set(_OF_EVERY_NAMESPACE)
        """The kind and name of old Kubernetes objects that the report need not mention.

        An example is a Secret whose values were imported into the stack's settings.
        """

    def lines(self) -> list[Line]:
        """List what the import from the old cluster left out, as (object, description) pairs.

        An object that an imported workload or route references, such as a Secret, counts as
        imported.
        """
        old, compare = self._old, self._comparisons()
        lines = [
            (str(workload), detail)
            for workload in old.workloads
            for detail in self._workload(workload)
        ]
        lines += [
            (rule.source, detail)
            for rule in old.rules
            if rule.namespace == old.namespace
            for detail in self._rule(rule)
        ]
        for kind in sorted(old.objects, key=lambda kind: (kind not in compare, kind)):
            for name, item in old.objects[kind].items():
                if (
                    not old.has_owner(item)
                    and kind not in workloads.KINDS
                    and (kind, name) not in self._used
                ):
                    details = (
                        [*compare[kind](item), *_annotations(item)]
                        if kind in compare
                        else [_NO_COUNTERPART]
                    )
                    lines += [(f"{kind} {name}", detail) for detail in details]
        lines += [(path, "could not be read") for path in old.unread]
        return list(dict.fromkeys([*lines, *self._other_namespaces()]))

    def _comparisons(self) -> dict[str, Callable[[JsonObject], Iterator[str]]]:
        return {
            "Ingress": self._ingress,
            "IngressRoute": self._ingress,
            "Middleware": self._chain_object,
            "NetworkPolicy": self._network_policy,
            "PodDisruptionBudget": self._budget,
            "Service": self._service,
        }

    def _counterpart(self, name: str, workload: Workload) -> Service | None:
        if workload.kind != "Job":
            return self._services.get(name)
        pre_deploy_jobs = services.pre_deploy_jobs(self._services)
        last = self._old.translated(workload.command[-1] if workload.command else "")
        own = (
            g
            for g in pre_deploy_jobs
            if g.service_name == name or g.command[-1] == last or "$(" in g.command[-1]
        )
        return next(own, None)

    # Workloads

    def _workload(self, workload: Workload) -> Iterator[str]:
        if workload is self._old.redis_workload and services.has_redis(self._services):
            self._used |= {("Service", name_of(service)) for service in workload.services}
            yield from self._redis(workload)
        elif not (declared := self._counterparts.get(workload)):
            yield (
                f"was skipped: {reason}"
                if (reason := self._skip_reason(workload))
                else "was skipped"
            )
        else:
            pod = self._rendered(declared)
            yield from self._containers(workload, pod)
            yield from self._variables(workload, declared, pod)
            yield from self._files(workload, declared, pod)
            yield from self._fields(workload, declared, pod)
            yield from self._addresses(workload, declared)
            yield from self._permissions(workload, declared)
            yield from (*_annotations(workload.manifest), *_annotations(workload.template))
            self._used |= workload.sources
            self._used |= {("Secret", name) for name in self._pull_secrets(workload)}

    def _pull_secrets(self, workload: Workload) -> Iterator[str]:
        """Yield the names of the workload's pull secrets for the configured registry."""
        for entry in workload.spec.get("imagePullSecrets") or ():
            data = workloads.data_of(
                self._old.objects["Secret"].get(entry.get("name")), is_secret=True
            )
            if (reader := read_only_credentials(self._settings)) and any(
                reader.server in value.text for value in data.values()
            ):
                yield entry["name"]

    def _skip_reason(self, workload: Workload) -> str:
        if reason := self._old.skip_reason(workload):
            return reason
        if workload.kind == "Job":
            return (
                "set its command as a service's preDeploy"
                if workload in self._old.importable.values()
                else "a later Job runs the same migration"
            )
        if workload.manifest["spec"].get("suspend"):
            return "it is suspended"
        return (
            ""
            if "@" in workload.status.get("imageID", "")
            else "no pod reports the digest of its image"
        )

    def _redis(self, workload: Workload) -> Iterator[str]:
        assert self._old.redis  # The caller found a Redis workload.
        ours = self._settings.redis
        memory, policy = self._old.redis.limits()
        if memory > ours.mebibytes:
            yield f"its memory of {memory}Mi: honeydue:redis.memory is {ours.memory}"
        if policy != ours.eviction_policy:
            yield f"its policy {policy}: honeydue:redis.evictionPolicy is {ours.eviction_policy}"
        if workload.variables or workload.files:
            self._used |= workload.sources

    def _rendered(self, declared: Service) -> Any:
        names, as_variables = (
            self._settings.secrets_of(declared),
            self._settings.secret_variables_of(declared),
        )
        configuration = PodConfiguration(
            secrets="", texts="", secret_names=names, secret_variables=as_variables
        )
        return _in_snake_case(pod_spec(declared, "", configuration))

    def _containers(self, workload: Workload, pod: Any) -> Iterator[str]:
        for field, title in (("containers", "container"), ("initContainers", "init container")):
            names = [container["name"] for container in pod.get(to_snake(field)) or ()]
            for container in workload.spec.get(field) or ():
                if container is not workload.container and container["name"] not in names:
                    yield f"the {title} {container['name']}"

    def _new_variables(self, declared: Service, pod: Any) -> dict[str, str]:
        secrets = self._secrets(declared)
        values = self._settings.variables_of(declared) | {
            name: secrets[name] for name in self._settings.secret_variables_of(declared)
        }
        for variable in pod["containers"][0].get("env") or ():
            values[variable["name"]] = (
                expand(variable["value"], values)
                if "value" in variable
                else values.get(variable["name"], "")
            )
        return values

    def _secrets(self, declared: Service) -> dict[str, str]:
        secrets = dict(self._settings.secret_values)
        if services.REDIS in declared.calls:
            secrets |= {"REDIS_URL": REDIS_URL, "REDIS_PASSWORD": REDIS_PASSWORD}
        return secrets

    def _variables(self, workload: Workload, declared: Service, pod: Any) -> Iterator[str]:
        new = self._new_variables(declared, pod)
        for name, value in workload.variables.items():
            if new.get(name) != self._old.translated(value.text, name):
                yield f"its value of {name}" if name in new else f"the variable {name}"
        yield from (
            f"the variable {v['name']}" for v in workload.field_variables if v["name"] not in new
        )
        for name in workload.empty_variables - new.keys() - KNOWN_AS_PLAIN:
            yield f"the empty variable {name}"
        container = pod["containers"][0]
        words = [*container.get("command", ()), *container.get("args", ())]
        old = new | {
            name: self._old.translated(value.text)
            for name, value in workload.variables.items()
            if name not in OF_REDIS
        }
        if [expand(word, new) for word in words] != [
            expand(self._old.translated(word), old) for word in workload.command
        ]:
            yield "its command"

    def _files(self, workload: Workload, declared: Service, pod: Any) -> Iterator[str]:
        secrets = self._secrets(declared)
        new: dict[str, str] = {}
        for path, file in declared.files.items():
            if file.secrets:
                for name in self._settings.secrets_of(declared):
                    new[f"{path}/{name}"] = secrets[name]
            new[path] = secrets.get(file.secret or "", file.text or "")
        for path, value in workload.files.items():
            if new.get(path) not in (
                self._old.translated(value.text),
                self._old.translated(value.text, value.key),
            ):
                yield f"the content of {path}" if path in new else f"the file {path}"
        mounted = {mount["mount_path"] for mount in pod["containers"][0]["volume_mounts"]}
        for path, volume in workload.mounts.items():
            sources = dig(volume, "projected", "sources") or [volume]
            kinds = {kind for source in sources for kind in source} - {
                "name",
                "subPath",
                "secret",
                "configMap",
            }
            if kinds - {"emptyDir"} or (kinds and path not in mounted):
                yield f"the mount {path} ({', '.join(sorted(kinds))})"

    def _fields(self, workload: Workload, declared: Service, pod: Any) -> Iterator[str]:
        container = pod["containers"][0]
        security = pod["security_context"] | container["security_context"]
        for old, new in ((workload.spec, pod), (workload.container, container)):
            yield from (
                f"the field {path}" for path in _missing(old, {**new, "security_context": security})
            )
        for probe in ("readinessProbe", "startupProbe", "livenessProbe"):
            old, new = workload.container.get(probe, {}), container.get(to_snake(probe), {})
            request = old.get("httpGet") or {}
            for kind in ("exec", "grpc"):
                if kind in old and kind not in new:
                    yield f"the field {probe}.{kind}"
            if request and workload.port_number(request["port"]) != declared.port:
                yield f"the field {probe}.httpGet.port"
            if request.get("scheme") == "HTTPS":
                yield f"the field {probe}.httpGet.scheme"
            if request.get("httpHeaders") not in (None, dig(new, "http_get", "http_headers")):
                yield f"the field {probe}.httpGet.httpHeaders"
        if dig(workload.container, "resources", "limits", "cpu") and not dig(
            container, "resources", "limits", "cpu"
        ):
            yield "the field resources.limits.cpu"
        job = dig(workload.manifest, "spec", "jobTemplate", "spec") or workload.manifest["spec"]
        for name in ("activeDeadlineSeconds", "parallelism", "completions"):
            if job.get(name, 1) != 1:
                yield f"the field {name}"
        users = (
            dig(workload.container, "securityContext", "runAsUser"),
            dig(workload.spec, "securityContext", "runAsUser"),
            dig(workload.status, "user", "linux", "uid"),
        )
        if (
            user := next((user for user in users if user is not None), declared.user)
        ) != declared.user:
            yield f"the user {user or 'root'}: the service will run as {declared.user}"
        if (zone := workload.manifest["spec"].get("timeZone", "UTC")) not in ("UTC", "Etc/UTC"):
            yield f"the time zone {zone}: schedules use UTC"

    def _addresses(self, workload: Workload, declared: Service) -> Iterator[str]:
        """Describe each in-cluster address that a workload uses but will lose in the new cluster.

        `workload` runs in the old cluster, and `declared` is the service config imported from it.
        """
        forbidden = calls.forbidden(self._old, workload)
        for callee in forbidden:
            if callee not in declared.calls:
                yield f"its call of {callee}: the old network policies forbid it"
        for name, text in calls.texts_of(workload):
            for service in self._old.services_in(text, name):
                is_redis = self._old.behind(service) is self._old.redis_workload
                callee = services.REDIS if is_redis else self._old.service_behind(service)
                if callee in forbidden:
                    continue
                if callee not in declared.calls:
                    yield f"access to the Service {service}, used in {name or 'its command'}"
                elif not is_redis:
                    ports = {self._services[callee].port, *self._services[callee].expose}
                    if not self._old.ports_in(text, name, service) <= ports:
                        yield f"the port of the Service {service}, used in {name or 'its command'}"
            if re.search(
                r"\w\.svc\b", self._old.translated(text, name)
            ) and not self._old.services_in(text, name):
                yield f"the in-cluster address in {name or 'its command'}"
            is_a_variable = name in workload.variables or self._old.translated(text, name) in (
                REDIS_URL,
                REDIS_PASSWORD,
            )
            if not is_a_variable and self._old.uses_redis(text, name):
                yield f"the address and the password of Redis in {name or 'its command'}"

    def _permissions(self, workload: Workload, declared: Service) -> Iterator[str]:
        account = workload.spec.get("serviceAccountName", "default")
        self._used.add(("ServiceAccount", account))
        for binding in self._old.objects["RoleBinding"].values():
            if [subject["name"] for subject in binding.get("subjects") or ()] == [account]:
                self._used |= {
                    ("RoleBinding", name_of(binding)),
                    ("Role", binding["roleRef"]["name"]),
                }
        granted = (
            {("pods", "get"), ("pods", "list"), ("pods", "watch"), ("pods/log", "get")}
            if declared.reads_pods
            else set()
        )
        missing = {
            resource
            for rule in rbac_rules(self._old, workload)
            for resource in rule.get("resources") or rule.get("nonResourceURLs") or ()
            if any((resource, verb) not in granted for verb in rule["verbs"])
        }
        if missing:
            yield f"its RBAC permissions on {', '.join(sorted(missing))}"

    # Routes

    def _rule(self, rule: IngressRule) -> Iterator[str]:
        title = f"the route {rule.host or 'of every host to '}{rule.path}"
        service = services.service_for(self._services, rule.host, rule.path)
        is_in_force = rule in self._old.rules_for(rule.host)
        if rule.condition:
            yield f"{title} with {rule.condition}"
        elif not service or (is_in_force and service != self._old.service_behind(rule.service)):
            yield title
        elif is_in_force or rule.receives_traffic(tls=self._old.tls):
            if self._old.target_port(rule.service, rule.port) != self._services[service].port:
                yield f"{title} to the port {rule.port}"
            if rule.is_exact:
                yield f"{title} is an exact match, and will become a prefix match"
            yield from (f"the field {name} of {title}" for name in rule.options)
            yield from self._middlewares_of(rule, service, title)

    def _middlewares_of(self, rule: IngressRule, service: str, title: str) -> Iterator[str]:
        chains, secrets = middlewares.chains(self._services), self._settings.secret_values
        matching = [
            r
            for r in chains
            if (r.host, r.service_name) == (rule.host, service) and rule.path.startswith(r.path)
        ]
        new: list[dict[str, Any]] = []
        for entry in chains[max(matching, key=lambda route: len(route.path))]:
            if entry.secret:
                new.append({entry.kind: entry.options | {"secret": secrets[entry.secret]}})
            else:
                new.append({entry.kind: entry.options})
        for name, item in self._middlewares.chain(rule.middlewares):
            spec = self._old.for_traefik(dig(item, "spec")) or {}
            lists = [options["secret"] for options in spec.values() if "secret" in options]
            if lists:
                for options in spec.values():
                    options["secret"] = users_of(self._old, item)
            if spec not in new:
                short = name.removesuffix("@kubernetescrd").removeprefix(f"{self._old.namespace}-")
                why = ""
                if any(holds_a_secret(*pair) for pair in spec.items()):
                    why = ": it would store a secret in plaintext"
                elif any(admits_only_cloudflare(*pair) for pair in spec.items()):
                    why = ": the firewall does its job, and admits only Cloudflare"
                    self._used.add(("Middleware", name_of(item)))
                yield f"the middleware {short} of {title}{why}"
                continue
            new.remove(spec)
            if item["metadata"]["namespace"] == self._old.namespace:
                self._used |= {("Middleware", name_of(item)), *(("Secret", name) for name in lists)}
        if kinds := [kind for spec in new for kind in spec]:
            yield (
                f"{title} without {', '.join(kinds)}: paths will inherit their parents' middlewares"
            )

    def _ingress(self, item: JsonObject) -> Iterator[str]:
        """Yield the TLS options of an old Ingress or IngressRoute that cannot be imported.

        Its routing rules are compared elsewhere. Its certificate is not reported, because the new
        cluster uses one from Cloudflare.
        """
        tls = item["spec"].get("tls") or []
        if not isinstance(tls, list):
            tls = [tls]
        for entry in tls:
            self._used.add(("Secret", entry.get("secretName", "")))
            yield from (f"the field tls.{name}" for name in entry.keys() & {"options", "store"})

    def _chain_object(self, item: JsonObject) -> Iterator[str]:
        if "chain" not in item["spec"]:  # A chain's members are compared individually.
            yield _NO_COUNTERPART

    # Other objects

    def _service(self, service: JsonObject) -> Iterator[str]:
        name, spec = name_of(service), service["spec"]
        declared = self._services.get(self._old.service_behind(name))
        if not declared:
            yield _NO_COUNTERPART
            return
        if spec.get("sessionAffinity") == "ClientIP":
            yield "the field sessionAffinity"
        if spec["type"] != "ClusterIP":
            yield f"the type {spec['type']}: only HTTP can be exposed externally"
        for port in spec.get("ports") or ():
            target = self._old.target_port(name, port["port"])
            if port["protocol"] != "TCP":
                yield f"the port {port['port']}: only TCP is supported"
            elif target in declared.expose:
                yield f"any limit on its port {target}: it is in expose, so every caller reaches it"
            elif target != declared.port:
                yield f"the port {port['port']}: add it to the service's expose setting"

    def _network_policy(self, policy: JsonObject) -> Iterator[str]:
        """Yield the external egress rules of an old NetworkPolicy that the new cluster lacks.

        Traffic inside the cluster is compared elsewhere, for each workload.
        """
        spec = policy["spec"]
        ports = {
            port.get("port")
            for rule in spec.get("egress") or ()
            if all("ipBlock" in peer for peer in rule.get("to") or ())
            for port in rule.get("ports") or ()
        }
        selected = [
            declared
            for workload, declared in self._counterparts.items()
            if selects(spec.get("podSelector") or {}, workload.labels)
        ]
        if (
            selected
            and "Egress" in spec["policyTypes"]
            and spec.get("podSelector")
            and not spec.get("egress")
        ):
            yield "its deny-all egress rule: every service can reach external port 443"
        is_open = {53, 6443}.union(*(self._settings.egress_of(declared) for declared in selected))
        if selected and (closed := sorted(map(str, ports - is_open - {None}))):
            yield f"egress to port {', '.join(closed)}: add it to the service's egress setting"

    def _budget(self, budget: JsonObject) -> Iterator[str]:
        moved = list(self._counterparts)
        if redis := self._old.redis_workload:
            moved.append(redis)
        if not any(
            selects(budget["spec"].get("selector") or {}, workload.labels) for workload in moved
        ):
            yield _NO_COUNTERPART

    def _other_namespaces(self) -> Iterator[Line]:
        old = self._old
        for kind, items in old.cluster.get(*workloads.KINDS[:-1], namespace="").items():
            for item in items:
                namespace = item["metadata"]["namespace"]
                if namespace != old.namespace and not namespace.startswith("kube-"):
                    yield f"{kind} {name_of(item)}", f"is in another namespace ({namespace})"
        if old.cluster.try_request(
            "GET", "/apis/helm.cattle.io/v1/namespaces/kube-system/helmchartconfigs/traefik"
        ).ok:
            yield "HelmChartConfig traefik", "this project manages Traefik's settings"


def _annotations(item: JsonObject) -> Iterator[str]:
    for name in dig(item, "metadata", "annotations") or ():
        if not name.startswith(_BOOKKEEPING) or name.endswith("tls.options"):
            yield f"the annotation {name}"


def _missing(old: Mapping[str, Any], new: Mapping[str, Any]) -> Iterator[str]:
    """Yield the paths of the fields that are set in `old` but not in `new`."""
    for name, value in old.items():
        if name in _COMPARED or not value or value == _API_DEFAULTS.get(name):
            continue
        if to_snake(name) not in new or (
            name in ("runAsGroup", "fsGroup") and value != new[to_snake(name)]
        ):
            yield name
        elif isinstance(value, dict) and isinstance(new[to_snake(name)], dict):
            yield from (f"{name}.{path}" for path in _missing(value, new[to_snake(name)]))


def _in_snake_case(value: Any) -> Any:
    """Recursively convert dictionary keys to snake_case.

    A generated pod spec mixes two styles: Pulumi's snake_case, and camelCase from the service's
    `patch` setting.
    """
    if isinstance(value, Mapping):
        return {to_snake(key).rstrip("_"): _in_snake_case(item) for key, item in value.items()}
    return [_in_snake_case(item) for item in value] if isinstance(value, list) else value
