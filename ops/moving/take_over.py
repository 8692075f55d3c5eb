"""Derives the services, variables and secrets that reproduce the old cluster's workloads.

Only supported features are imported. coverage.py reports the rest.
"""

from __future__ import annotations

import hashlib
import json
import math
import re
from base64 import b64encode
from collections.abc import Iterator, Mapping, Sequence
from ipaddress import ip_network
from typing import Any, Final

from pydantic.alias_generators import to_camel

from honeydue.cloudflare import fetch_ranges
from honeydue.config import stacks
from honeydue.config.changes import SERVICES, Config
from honeydue.config.loading.parsing import read_services
from honeydue.config.models import preset, variables
from honeydue.config.models.preset import SECRETS
from honeydue.config.models.services import ALL, INHERITED_FIELDS, REDIS, Build, ServiceConfig
from honeydue.config.models.validators import NOT_PUBLIC, VARIABLE
from honeydue.config.models.variables import OF_REDIS, PUBLIC
from ops.moving import calls
from ops.moving.application import OldApplication, http_probes
from ops.moving.egress import named_ports
from ops.moving.images import ImageSources
from ops.moving.json_cluster import JsonObject, dig, name_of
from ops.moving.routes import IngressRule, MiddlewareObjects
from ops.moving.values import SecretNames, ServiceValues, holds_a_secret
from ops.moving.workloads import Workload, data_of, repository_of
from ops.setup.plaintext import KNOWN_AS_PLAIN

Fields = dict[str, Any]

_PATH: Final = r"(/[\w.~-]+)*/?"
_SCHEDULES: Final = {
    **{"@hourly": "0 * * * *", "@daily": "0 0 * * *", "@midnight": "0 0 * * *"},
    **{"@weekly": "0 0 * * 0", "@monthly": "0 0 1 * *", "@yearly": "0 0 1 1 *"},
    "@annually": "0 0 1 1 *",
}
_OF_THE_TEMPLATE: Final = (
    "healthcheck",
    "user",
    "cpu",
    "memory",
    "disk",
    "startSeconds",
    "stopSeconds",
)
"""Service settings that keep their value in the stack file, unless the old cluster sets them."""
_DEFAULTS: Final = {field.alias: field.default for field in ServiceConfig.model_fields.values()}
_INHERITED: Final = [to_camel(name) for name in INHERITED_FIELDS]


class TakeOver:
    """Derives the `services`, `environment` and `secrets` settings from the old cluster.

    It changes neither the cluster nor the stack file.
    """

    def __init__(
        self,
        old: OldApplication,
        sources: ImageSources,
        hosts: Sequence[str],
        config: Config,
        stack: str,
    ) -> None:
        """Derive the settings from `old`. `hosts` are the names that point to the old cluster."""
        self._old, self._sources, self._config = old, sources, config
        self._zone = config["honeydue:dns"]["zone"]
        self._secrets, self._middlewares = SecretNames(), MiddlewareObjects(old.cluster)
        self._workloads = {
            service: workload
            for service, workload in old.importable.items()
            if service in sources.by_service and not workload.manifest["spec"].get("suspend")
        }
        self._primary = next(iter(old.importable))
        self._values = {
            service: ServiceValues(old, service, self._secrets) for service in self._workloads
        }
        self._rules = self._rules_by_service([old.host, *sorted(set(hosts) - {old.host}, key=len)])
        self.services = {
            service: self._service_fields(service, workload)
            for service, workload in self._workloads.items()
        }
        self.environment = self._share_variables(stack)
        self.workers = {
            service: self._workloads[service].name
            for service in self.services
            if self._is_a_worker(service)
        }
        """Maps each background worker's service name to its workload's name in the old cluster.

        These services must run in only one cluster at a time.
        """
        self.direct_host = self._direct_host()
        """The value for honeydue:database.directHost, or "" if the application uses no pooler."""
        for service in [
            service for service in self.services if self._workloads[service].kind == "Job"
        ]:
            self._migrate_before_a_release(service)
        self.services = {
            service: self._without_defaults(fields) for service, fields in self.services.items()
        }

    @property
    def secrets(self) -> dict[str, str]:
        return self._secrets.values

    @property
    def digests(self) -> dict[str, str]:
        """Return the digests of the old cluster's images, for the setting honeydue:images.

        The new cluster can then run these images without building them again.
        """
        known = {}
        for service, fields in self.services.items():
            if digest := self._sources.by_service[service].digest:
                build = Build.model_validate(fields["build"])
                own = {"commit": self._sources.release, "args": self._build_arguments | build.args}
                known[(build if build.path else build.model_copy(update=own)).key(service)] = digest
        return known

    @property
    def fingerprints(self) -> str:
        """Return hashes of the variables and secrets imported from the old cluster.

        The hashes are saved as `honeydue:inherited`. Config validation skips matching values,
        because the application already ran with them.

        Validation also expects certain variables and secrets of the honeyDue application. Those
        that the old main workload did not set are recorded as absent, so that they are not
        required. This is done only if all of that workload's configuration could be read.
        """
        absent: set[str] = set()
        if self._old.primary.is_fully_read:
            absent = KNOWN_AS_PLAIN - set(self.environment)
            absent |= {secret.name for secret in SECRETS} - set(self.secrets)
        return preset.exemptions(self.environment | self.secrets, absent)

    # Services

    def _service_fields(self, service: str, workload: Workload) -> Fields:
        source, values, spec = (
            self._sources.by_service[service].fields,
            self._values[service],
            workload.manifest["spec"],
        )
        schedule = spec.get("schedule", "")
        template = dig(self._config, SERVICES, service) or {}
        if "build" not in source or template.get("build") != source["build"]:
            template = {}
        fields = {
            **source,
            **{name: template[name] for name in _OF_THE_TEMPLATE if name in template},
        }
        if dig(source, "build", "path"):  # Next.js needs its public variables at build time.
            public = {name: text for name, text in values.plain.items() if name.startswith(PUBLIC)}
            if public:
                fields["build"] = source["build"] | {"args": public}
        fields |= {
            "command": values.arguments,
            "schedule": _SCHEDULES.get(schedule, schedule.replace("?", "*")) or None,
            "replicas": spec.get("replicas", 1),
            "primary": service == self._primary,
            "port": self._old.port_of(workload),
            "expose": self._other_ports(workload),
            "hosts": self._hosts(service),
            "middlewares": self._middlewares_of(service),
            "calls": self._calls(service, workload),
            "readsPods": any(
                "pods" in rule.get("resources", ()) for rule in rbac_rules(self._old, workload)
            ),
            "secrets": ALL if values.has_all else sorted(values.names),
            "files": values.files,
            **_container(workload, fields),
        }
        is_alone = self._is_a_worker(service) or dig(spec, "strategy", "type") == "Recreate"
        fields["singleton"] = is_alone and spec.get("replicas") == 1
        patch: Fields = {"command": values.entrypoint, "env": workload.field_variables}
        patch |= {"workingDir": workload.container.get("workingDir")}
        probes = [
            p for p in http_probes(workload) if workload.port_number(p["port"]) == fields["port"]
        ]
        if probes:
            fields["healthcheck"] = "/" + probes[0].get("path", "").removeprefix("/")
        elif fields["port"] and not template:  # No health check path is known.
            tcp = {"httpGet": None, "tcpSocket": {"port": "http"}}
            patch |= dict.fromkeys(("startupProbe", "readinessProbe"), tcp)
        if patch := {name: value for name, value in patch.items() if value}:
            fields["patch"] = {"containers": [{"name": service, **patch}]}
        return fields

    def _without_defaults(self, fields: Fields) -> Fields:
        """Return a service's settings without those at their defaults, in the documented order."""
        base = self.services.get(fields.get("extends", ""), {})
        defaults = _DEFAULTS | {name: base[name] for name in _INHERITED if name in base}
        if not fields["port"]:
            fields = {**fields, "healthcheck": "/"}
        for name in ("environment", "files"):
            inherited = base.get(name) or {}
            fields = fields | {
                name: {k: v for k, v in fields[name].items() if inherited.get(k) != v}
            }
        return {
            name: fields[name]
            for name in defaults
            if name in fields and json.dumps(fields[name]) != json.dumps(defaults[name])
        }

    def _is_a_worker(self, service: str) -> bool:
        """Return whether an imported service is a background worker.

        A job is never a worker. Neither is a workload that serves user traffic, whether from an
        Ingress or from another service. Any other workload is a worker if it runs one of the
        application's images, can access the application's data, or has no Kubernetes Service.
        """
        workload, values = self._workloads[service], self._values[service]
        needed = [name for name in self._workloads if self._rules[name]]
        for name in needed:  # The list grows during the loop.
            remaining = self._workloads.keys() - set(needed)
            needed += calls.referenced_by(self._old, self._workloads[name]) & remaining
        is_own = repository_of(workload.image).startswith(
            self._old.prefix or repository_of(self._old.primary.image)
        )
        texts = [text for _, text in calls.texts_of(workload)]
        has_data = (
            values.has_all
            or calls.uses_redis(self._old, workload)
            or any(re.match(r"(postgres|mysql|amqp)\w*://", text) for text in texts)
        )
        return (
            workload.kind != "Job"
            and service not in needed
            and (is_own or has_data or not workload.services)
        )

    def _direct_host(self) -> str:
        """Return the database address of the migration Job, if the application uses another one."""
        if not self._is_honeydue:
            return ""
        host, port = _database_address(self._old.primary)
        for workload in self._workloads.values():
            own_host, own_port = _database_address(workload)
            if workload.kind == "Job" and own_host and (own_host, own_port) != (host, port):
                return own_host if own_port == port else f"{own_host}:{own_port}"
        # Backups refuse Neon's pooler. A Job may derive the direct host in its own script.
        return host.replace("-pooler.", ".") if "-pooler." in host else ""

    def _migrate_before_a_release(self, service: str) -> None:
        """Convert a database migration Job into a `preDeploy` command, run before each rollout.

        Add the command to the service that has the same image, if that service has the entrypoint,
        secrets and files that the Job needs. Otherwise add a service with zero replicas to hold the
        command.
        """
        job, source = self.services.pop(service), self._sources.by_service[service]
        image = job.get("image")
        same = (
            name for name in self.services if image and self.services[name].get("image") == image
        )
        name = job.get("extends") or next(same, "")
        entrypoint, arguments = self._values[service].entrypoint, job["command"]
        if name:
            own, owner = self._values[name].entrypoint, self.services[name]
            if source.has_no_entrypoint and not own:
                command = [*entrypoint, *arguments]
            elif entrypoint == own:
                command = list(arguments)
            else:
                command = []
            secrets = self._values[service].names
            has_its_secrets = owner["secrets"] == ALL or secrets <= set(owner["secrets"])
            if command and has_its_secrets and job["files"].items() <= owner["files"].items():
                has = self._values[name].variables
                needs = self._values[service].variables
                environment = {n: text for n, text in needs.items() if has.get(n) != text}
                if self.direct_host:
                    environment.pop("DB_HOST", None)
                    environment.pop("DB_PORT", None)
                extra = {"command": command, "environment": environment}
                owner["egress"] = sorted({*owner["egress"], *job["egress"]})
                owner["preDeploy"] = extra if environment else command
                return
        if not arguments and len(entrypoint) > 1:
            job["patch"]["containers"][0]["command"], arguments = entrypoint[:1], entrypoint[1:]
        if arguments:
            self.services[service] = job | {"replicas": 0, "command": [], "preDeploy": arguments}

    # Variables

    def _share_variables(self, stack: str) -> dict[str, str]:
        """Return the environment variables for all services to share (honeydue:environment).

        They are the main service's non-secret variables. Also set each service's `environment` to
        the variables that differ from the shared ones, and its `egress` to the ports that it uses.
        """
        by_service = {
            service: {
                key: fields[key]
                for key in ("build", "image", "extends", "port", "hosts", "secrets")
                if fields.get(key) is not None
            }
            for service, fields in self.services.items()
        }
        services = read_services(stack, {**self._config, SERVICES: by_service})[0]
        self._is_honeydue = preset.is_honeydue(services)
        shared = {
            name: text
            for name, text in self._values[self._primary].plain.items()
            if re.fullmatch(VARIABLE, name) and name not in (*OF_REDIS, "PORT")
        }
        for service in services:
            if services[service].repository == "":
                shared = variables.build_arguments(self._values[service].plain) | shared
        defaults = preset.complete({}, services, database=stacks.database(stack), zone=self._zone)
        complete = {name: str(value) for name, value in (defaults | shared).items()}
        self._build_arguments = variables.build_arguments(complete)
        for service, fields in self.services.items():
            given = preset.shared_with(services[service], complete) | {"PORT": str(fields["port"])}
            values = {
                n: self._old.translated(v.text)
                for n, v in self._workloads[service].variables.items()
            }
            files = [file.text for file in self._workloads[service].files.values()]
            ports = named_ports(given | values, [*fields["command"], *files])
            if self._is_honeydue:
                ports -= preset.egress(services[service], given | values)
            fields["egress"] = sorted(ports)
            base = self.services.get(fields.get("extends", ""), {})
            fields["environment"] = self._values[service].environment(
                given | base.get("environment", {})
            )
            if base.get("files"):
                fields["environment"] |= self._values[service].references
        return {
            name: text
            for name, text in sorted(shared.items())
            if text != defaults.get(name) or name == preset.CONNECTIONS
        }

    # Calls

    def _calls(self, service: str, workload: Workload) -> list[str]:
        """Return the services that this one calls, based on the addresses in its configuration.

        Addresses hard-coded in the image cannot be detected. So assume that it also calls the main
        service and every internal service other than a worker, where the old cluster's
        NetworkPolicies allowed that. A call that they forbid is left out.
        """
        old, named = self._old, calls.referenced_by(self._old, workload)

        def is_assumed(name: str, other: Workload) -> bool:
            is_internal = other is old.primary or not self._rules[name]
            if name == service or self._is_a_worker(name) or not is_internal:
                return False
            return calls.is_admitted(old, workload, other)

        callees = [
            name
            for name, other in self._workloads.items()
            if other.services and old.port_of(other) and (name in named or is_assumed(name, other))
            if not calls.is_forbidden(old, workload, other)
        ]
        if calls.uses_redis(old, workload) and REDIS not in calls.forbidden(old, workload):
            callees.append(REDIS)
        return callees

    def _other_ports(self, workload: Workload) -> list[int]:
        """Return the container's TCP ports behind the workload's Services, except its main port."""
        if not (main := self._old.port_of(workload)):
            return []
        ports = {
            self._old.target_port(name_of(service), port["port"])
            for service in workload.services
            for port in service["spec"].get("ports") or ()
            if port.get("protocol", "TCP") == "TCP"
        }
        return sorted(port for port in ports if port and port not in (main, 80))

    # Hosts and middlewares

    def _rules_by_service(self, hosts: Sequence[str]) -> dict[str, list[IngressRule]]:
        rules: dict[str, list[IngressRule]] = {service: [] for service in self._workloads}
        for host in hosts:
            if stacks.host_problem(host, self._zone):
                continue
            for rule in self._old.rules_for(host):
                service = (
                    self._old.service_behind(rule.service)
                    if rule.namespace == self._old.namespace
                    else ""
                )
                port = self._old.target_port(rule.service, rule.port)
                if (
                    service in rules
                    and port == self._old.port_of(self._workloads[service])
                    and re.fullmatch(_PATH, rule.path)
                ):
                    rules[service].append(rule)
        return rules

    def _hosts(self, service: str) -> list[str]:
        """Return a service's `hosts` setting: the subdomains and paths routed to the service.

        Redundant entries are omitted. For example, `api/v1` (api.example.com/v1) is not listed if
        `api` already routes to the same service.
        """
        all_rules = [(rule, name) for name, rules in self._rules.items() for rule in rules]
        entries = []
        for rule in self._rules[service]:
            above = [(len(r.path), name) for r, name in all_rules if _is_above(r, rule)]
            if max(above, default=(0, ""))[1] != service:
                entries.append(self._label(rule.host) + rule.path.rstrip("/"))
        return list(dict.fromkeys(entries))

    def _label(self, host: str) -> str:
        return host.removesuffix(self._zone).removesuffix(".") or "@"

    def _middlewares_of(self, service: str) -> list[Fields]:
        """Return a service's `middlewares` setting, from its old routes' Traefik middlewares.

        A middleware that all of the service's routes use is listed once. Any other is restricted to
        the hosts and paths that used it.
        """
        chains = {rule: list(self._chain(rule)) for rule in self._rules[service]}
        has_one_host = len({rule.host for rule in chains}) == 1
        entries: list[Fields] = []
        for rule in sorted(chains, key=lambda rule: -len(chains[rule])):
            for spec in chains[rule]:
                top = min(
                    (r for r in chains if spec in chains[r] and (r is rule or _is_above(r, rule))),
                    key=lambda r: len(r.path),
                )
                entry = dict(spec)
                if not all(spec in chain for chain in chains.values()):
                    if not has_one_host:
                        entry["host"] = self._label(top.host)
                    if top.path != "/":
                        entry["path"] = top.path
                if entry not in entries:
                    entries.append(entry)
        return entries

    def _chain(self, rule: IngressRule) -> Iterator[Fields]:
        for _, middleware in self._middlewares.chain(rule.middlewares):
            for kind, options in (dig(middleware, "spec") or {}).items():
                if kind in ("basicAuth", "digestAuth"):
                    if users := users_of(self._old, middleware):
                        name = self._secrets.add(f"{name_of(middleware).upper()}_USERS", users)
                        yield {kind: {**options, "secret": name}}
                elif not (holds_a_secret(kind, options) or admits_only_cloudflare(kind, options)):
                    yield {kind: self._old.for_traefik(options)}


def _database_address(workload: Workload) -> tuple[str, str]:
    texts = {name: value.text for name, value in workload.variables.items()}
    return texts.get("DB_HOST", ""), texts.get("DB_PORT", "5432")


def _is_above(upper: IngressRule, lower: IngressRule) -> bool:
    return (
        upper.host == lower.host and upper.path != lower.path and lower.path.startswith(upper.path)
    )


def admits_only_cloudflare(kind: str, options: Mapping[str, Any]) -> bool:
    """Return whether a middleware is an allow list of Cloudflare's own addresses.

    The new cluster would apply it to the visitor's address, and refuse everybody. Private ranges
    beside them do not count, because no visitor comes from there.
    """
    if kind not in ("ipAllowList", "ipWhiteList") or options.get("ipStrategy"):
        return False
    try:
        ranges = [ip_network(text, strict=False) for text in options.get("sourceRange") or ()]
    except ValueError:
        return False
    public = [network for network in ranges if not _is_within(network, NOT_PUBLIC)]
    cloudflares = list(map(ip_network, fetch_ranges.PINNED))
    return bool(public) and all(_is_within(network, cloudflares) for network in public)


def _is_within(network: Any, others: Sequence[Any]) -> bool:
    return any(network.version == other.version and network.subnet_of(other) for other in others)


def users_of(old: OldApplication, middleware: JsonObject) -> str:
    """Return the htpasswd lines of a Traefik auth middleware, or "" if its Secret is missing."""
    name = dig(next(iter(middleware["spec"].values())), "secret")
    if not name:
        return ""
    secret = old.cluster.find("Secret", name, middleware["metadata"]["namespace"])
    data = {key: value.text for key, value in data_of(secret, is_secret=True).items()}
    if dig(secret, "type") == "kubernetes.io/basic-auth":  # Traefik hashes it in the same way.
        digest = b64encode(hashlib.sha1(data["password"].encode()).digest()).decode()
        return f"{data['username']}:{{SHA}}{digest}"
    lines = (line.strip() for text in data.values() for line in text.splitlines())
    return "\n".join(line for line in lines if line and not line.startswith("#"))


def rbac_rules(old: OldApplication, workload: Workload) -> list[JsonObject]:
    """Return the RBAC rules of all roles bound to the workload's ServiceAccount."""
    account = (workload.spec.get("serviceAccountName", "default"), old.namespace)
    rules: list[JsonObject] = []
    for binding in (
        *old.objects["RoleBinding"].values(),
        *old.cluster.all("ClusterRoleBinding", ""),
    ):
        subjects = binding.get("subjects") or ()
        if account in [
            (s["name"], s.get("namespace") or dig(binding, "metadata", "namespace"))
            for s in subjects
        ]:
            kind, name = binding["roleRef"]["kind"], binding["roleRef"]["name"]
            namespace = old.namespace if kind == "Role" else ""
            rules += dig(old.cluster.find(kind, name, namespace), "rules") or ()
    return rules


def _container(workload: Workload, defaults: Mapping[str, Any]) -> Fields:
    """Derive a service's user, writable paths, resources and timeouts from an old workload.

    `defaults` sets the minimum for the ephemeral storage limit and the start and stop timeouts.
    """
    container, fields = workload.container, {}
    security = (workload.spec.get("securityContext") or {}) | (
        container.get("securityContext") or {}
    )
    if user := security.get("runAsUser") or dig(workload.status, "user", "linux", "uid"):
        fields["user"] = user
    writable = [
        path for path, volume in workload.mounts.items() if "emptyDir" in volume and path != "/tmp"
    ]
    if not security.get("readOnlyRootFilesystem"):
        writable.append("/")
    fields["writable"] = writable
    if cpu := dig(container, "resources", "requests", "cpu"):
        fields["cpu"] = cpu
    if memory := dig(container, "resources", "limits", "memory"):
        fields["memory"] = _size(memory)
    limits = [dig(volume, "emptyDir", "sizeLimit") for volume in workload.mounts.values()]
    limits += [dig(container, "resources", "limits", "ephemeral-storage")]
    sizes = [limit for limit in limits if limit]
    fields["disk"] = _size(max(*sizes, defaults.get("disk", _DEFAULTS["disk"]), "0", key=_bytes))
    probe = container.get("startupProbe") or container.get("livenessProbe") or {}
    start = probe.get("initialDelaySeconds", 0) + probe.get("failureThreshold", 0) * probe.get(
        "periodSeconds", 0
    )
    stop = workload.spec["terminationGracePeriodSeconds"]
    for name, seconds in (("startSeconds", start), ("stopSeconds", stop)):
        fields[name] = max(seconds, defaults.get(name, _DEFAULTS[name]))
    return fields


def _bytes(quantity: str) -> float:
    number, unit = re.findall(r"([\d.e+]+)(\D*)", quantity)[0]
    power = -1 if unit == "m" else " KMGTPE".index(unit[:1].upper() or " ")
    return float(number) * float((1024 if unit.endswith("i") else 1000) ** power)


def _size(quantity: str) -> str:
    """Convert a Kubernetes quantity to Mi, unless it has a unit such as Gi or M already.

    This is needed because the API server reports a fraction such as 1.2Gi in millibytes.
    """
    return quantity if quantity[-1] in "iMG" else f"{math.ceil(_bytes(quantity) / 2**20)}Mi"
