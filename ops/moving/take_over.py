"""The table, variables and secrets with which the new cluster runs what the old one runs.

This takes what it understands. subtraction.py names the rest.
"""

from __future__ import annotations

import hashlib
import json
import math
import re
from base64 import b64encode
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from honeydue.config import preset, stacks, variables
from honeydue.config.changes import SERVICES, Config
from honeydue.config.parsing import read_services
from honeydue.config.preset import SECRETS
from honeydue.config.services import ALL, REDIS, Build, Row
from honeydue.config.validators import VARIABLE
from honeydue.config.variables import OF_REDIS, PUBLIC
from ops.moving.application import OldApplication, http_probes
from ops.moving.egress import named_ports
from ops.moving.images import ImageSources
from ops.moving.json_cluster import Object, dig, name_of
from ops.moving.pods import selects
from ops.moving.routes import IngressRule, MiddlewareObjects
from ops.moving.values import KNOWN_AS_PLAIN, RowValues, SecretNames, holds_a_secret
from ops.moving.workloads import Workload, data_of, repository_of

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
"""What the table knows about honeyDue's images. It counts where the old cluster is silent."""
_DEFAULTS: Final = {field.alias: field.default for field in Row.model_fields.values()}
_INHERITED: Final = ("secrets", "calls", "egress", "user", "writable", "cpu", "memory", "disk")
# The old cluster has another network, and its panel did not read this URL when it ran.
_STILL_CHECKED: Final = {"DB_HOST", "NEXT_PUBLIC_API_URL"}


class TakeOver:
    """Computes `table`, `environment` and `secrets`. It changes nothing."""

    def __init__(
        self,
        old: OldApplication,
        sources: ImageSources,
        hosts: Sequence[str],
        config: Config,
        stack: str,
    ) -> None:
        """`hosts`: those that lead to the old cluster."""
        self._old, self._sources, self._config = old, sources, config
        self._zone = config["honeydue:dns"]["zone"]
        self._secrets, self._middlewares = SecretNames(), MiddlewareObjects(old.cluster)
        self._workloads = {
            row: workload
            for row, workload in old.rows.items()
            if row in sources.rows and not workload.manifest["spec"].get("suspend")
        }
        self._primary = next(iter(old.rows))
        self._values = {row: RowValues(old, row, self._secrets) for row in self._workloads}
        self._rules = self._rules_by_row([old.host, *sorted({*hosts} - {old.host}, key=len)])
        self.table = {row: self._row(row, workload) for row, workload in self._workloads.items()}
        self.environment = self._share_variables(stack)
        self.workers = {
            row: self._workloads[row].name for row in self.table if self._is_a_worker(row)
        }
        """Row → its name in the old cluster, of those that run in one cluster at a time."""
        for row in [row for row in self.table if self._workloads[row].kind == "Job"]:
            self._migrate_before_a_release(row)
        self.table = {row: self._without_defaults(fields) for row, fields in self.table.items()}

    @property
    def secrets(self) -> dict[str, str]:
        return self._secrets.values

    @property
    def digests(self) -> dict[str, str]:
        """For honeydue:images, so that the images that run are not built again."""
        known = {}
        for row, fields in self.table.items():
            if digest := self._sources.rows[row].digest:
                build = Build.model_validate(fields["build"])
                own = {"commit": self._sources.release, "args": self._build_arguments | build.args}
                known[(build if build.path else build.model_copy(update=own)).key(row)] = digest
        return known

    @property
    def fingerprints(self) -> str:
        """For honeydue:inherited. That the old cluster ran without a variable is known only when
        everything was read that its pods are given."""
        pairs: list[tuple[str, str | None]] = [*self.environment.items(), *self.secrets.items()]
        if self._old.primary.is_fully_read:
            absent = KNOWN_AS_PLAIN - {*self.environment} | {s.name for s in SECRETS} - {
                *self.secrets
            }
            pairs += [(name, None) for name in sorted(absent)]
        return " ".join(
            variables.fingerprint(*pair) for pair in pairs if pair[0] not in _STILL_CHECKED
        )

    # A row

    def _row(self, row: str, workload: Workload) -> Fields:
        source, values, spec = (
            self._sources.rows[row].fields,
            self._values[row],
            workload.manifest["spec"],
        )
        schedule = spec.get("schedule", "")
        template = dig(self._config, SERVICES, row) or {}
        template = (
            template if "build" in source and template.get("build") == source["build"] else {}
        )
        fields = {
            **source,
            **{name: template[name] for name in _OF_THE_TEMPLATE if name in template},
        }
        if dig(source, "build", "path"):  # Next.js compiles these in.
            public = {name: text for name, text in values.plain.items() if name.startswith(PUBLIC)}
            fields["build"] = source["build"] | ({"args": public} if public else {})
        fields |= {
            "command": values.arguments,
            "schedule": _SCHEDULES.get(schedule, schedule.replace("?", "*")) or None,
            "replicas": spec.get("replicas", 1),
            "primary": row == self._primary,
            "port": self._old.port_of(workload),
            "hosts": self._hosts(row),
            "middlewares": self._middlewares_of(row),
            "calls": self._calls(row, workload),
            "readsPods": any(
                "pods" in rule.get("resources", ()) for rule in rights_of(self._old, workload)
            ),
            "secrets": ALL if values.has_all else sorted(values.names),
            "files": values.files,
            **_container(workload, fields),
        }
        is_alone = self._is_a_worker(row) or dig(spec, "strategy", "type") == "Recreate"
        fields["singleton"] = is_alone and spec.get("replicas") == 1
        patch: Fields = {"command": values.entrypoint, "env": workload.field_variables}
        patch |= {"workingDir": workload.container.get("workingDir")}
        probes = [
            p for p in http_probes(workload) if workload.port_number(p["port"]) == fields["port"]
        ]
        if probes:
            fields["healthcheck"] = "/" + probes[0].get("path", "").removeprefix("/")
        elif fields["port"] and not template:  # Nobody knows a path that answers.
            tcp = {"httpGet": None, "tcpSocket": {"port": "http"}}
            patch |= dict.fromkeys(("startupProbe", "readinessProbe"), tcp)
        if patch := {name: value for name, value in patch.items() if value}:
            fields["patch"] = {"containers": [{"name": row, **patch}]}
        return fields

    def _without_defaults(self, fields: Fields) -> Fields:
        """In the order of the book."""
        base = self.table.get(fields.get("extends", ""), {})
        usual = _DEFAULTS | {name: base[name] for name in _INHERITED if name in base}
        if not fields["port"]:
            fields = {**fields, "healthcheck": "/"}
        for name in ("environment", "files"):
            inherited = base.get(name) or {}
            fields = fields | {
                name: {k: v for k, v in fields[name].items() if inherited.get(k) != v}
            }
        return {
            name: fields[name]
            for name in usual
            if name in fields and json.dumps(fields[name]) != json.dumps(usual[name])
        }

    def _is_a_worker(self, row: str) -> bool:
        """True for one that no user's request needs. A Service does not tell: it may be there
        for metrics. So it counts only for other people's images without the application's data."""
        workload, values = self._workloads[row], self._values[row]
        needed = [name for name in self._workloads if self._rules[name]]
        for name in needed:  # It grows meanwhile.
            needed += self._named_by(self._workloads[name]) & self._workloads.keys() - {*needed}
        is_own = repository_of(workload.image).startswith(
            self._old.prefix or repository_of(self._old.primary.image)
        )
        has_data = (
            values.has_all
            or self._uses_redis(workload)
            or any(re.match(r"(postgres|mysql|amqp)\w*://", text) for _, text in texts_of(workload))
        )
        return (
            workload.kind != "Job"
            and row not in needed
            and (is_own or has_data or not workload.services)
        )

    def _migrate_before_a_release(self, row: str) -> None:
        """It becomes the `preDeploy` of the row with its image if that runs the same, and else a
        row without pods."""
        job, source = self.table.pop(row), self._sources.rows[row]
        image = job.get("image")
        same = (name for name in self.table if image and self.table[name].get("image") == image)
        name = job.get("extends") or next(same, "")
        entrypoint, arguments = self._values[row].entrypoint, job["command"]
        if name:
            own, owner = self._values[name].entrypoint, self.table[name]
            is_bare = source.has_no_entrypoint and not own
            command = [*entrypoint, *arguments] if is_bare else arguments * (entrypoint == own)
            has_its_secrets = owner["secrets"] == ALL or self._values[row].names <= {
                *owner["secrets"]
            }
            if command and has_its_secrets and job["files"].items() <= owner["files"].items():
                has = self._values[name].variables
                needs = self._values[row].variables
                environment = {n: text for n, text in needs.items() if has.get(n) != text}
                extra = {"command": command, "environment": environment}
                owner["egress"] = sorted({*owner["egress"], *job["egress"]})
                owner["preDeploy"] = extra if environment else command
                return
        if not arguments and len(entrypoint) > 1:
            job["patch"]["containers"][0]["command"], arguments = entrypoint[:1], entrypoint[1:]
        if arguments:
            self.table[row] = job | {"replicas": 0, "command": [], "preDeploy": arguments}

    # Variables

    def _share_variables(self, stack: str) -> dict[str, str]:
        """The primary's become honeydue:environment. Each row keeps those that differ."""
        rows = {
            row: {
                key: fields[key]
                for key in ("build", "image", "extends", "port", "hosts", "secrets")
                if fields.get(key) is not None
            }
            for row, fields in self.table.items()
        }
        table = read_services(stack, {**self._config, SERVICES: rows})[0]
        shared = {
            name: text
            for name, text in self._values[self._primary].plain.items()
            if re.fullmatch(VARIABLE, name) and name not in (*OF_REDIS, "PORT")
        }
        for row in (row for row in table if table[row].repository == ""):
            shared = variables.build_arguments(self._values[row].plain) | shared
        usual = preset.complete({}, table, database=stacks.database(stack), zone=self._zone)
        complete = {name: str(value) for name, value in (usual | shared).items()}
        self._build_arguments = variables.build_arguments(complete)
        for row, fields in self.table.items():
            given = preset.shared_with(table[row], complete) | {"PORT": str(fields["port"])}
            values = {
                n: self._old.translated(v.text) for n, v in self._workloads[row].variables.items()
            }
            files = [file.text for file in self._workloads[row].files.values()]
            ports = named_ports(given | values, [*fields["command"], *files])
            if preset.is_honeydue(table):
                ports -= preset.egress(table[row], given | values)
            fields["egress"] = sorted(ports)
            base = self.table.get(fields.get("extends", ""), {})
            fields["environment"] = self._values[row].environment(
                given | base.get("environment", {})
            )
            if base.get("files"):
                fields["environment"] |= self._values[row].references
        return {
            name: text
            for name, text in sorted(shared.items())
            if text != usual.get(name) or name == preset.CONNECTIONS
        }

    # Calls

    def _calls(self, row: str, workload: Workload) -> list[str]:
        """The rows whose address it has. An address may also be compiled in, so it keeps its way
        to the primary and to rows without hosts, unless the old cluster forbade it."""
        named = self._named_by(workload)
        calls = [
            name
            for name, other in self._workloads.items()
            if name in named or not self._is_a_worker(name)
            if other.services and self._old.port_of(other) and (name != row or name in named)
            if name in named
            or (
                (other is self._old.primary or not self._rules[name])
                and self._may_reach(workload, other)
            )
        ]
        return [*calls, *([REDIS] if self._uses_redis(workload) else ())]

    def _named_by(self, workload: Workload) -> set[str]:
        services = (
            s for name, text in texts_of(workload) for s in self._old.services_in(text, name)
        )
        return {self._old.row_behind(service) for service in services}

    def _uses_redis(self, workload: Workload) -> bool:
        def names_it(user: Workload) -> bool:
            return any(self._old.uses_redis(text, name) for name, text in texts_of(user))

        is_compiled_in = self._old.redis and not names_it(self._old.primary)
        is_own = workload is self._old.primary or self._old.stage_of(workload)
        return names_it(workload) or bool(is_compiled_in and is_own)

    def _may_reach(self, caller: Workload, server: Workload) -> bool:
        policies = [
            policy["spec"]
            for policy in self._old.objects["NetworkPolicy"].values()
            if "Ingress" in policy["spec"]["policyTypes"]
            and selects(policy["spec"].get("podSelector") or {}, server.labels)
        ]
        peers = [
            peer
            for p in policies
            for rule in p.get("ingress") or ()
            for peer in rule.get("from") or [{}]
        ]
        return not policies or any(
            not peer or ("podSelector" in peer and selects(peer["podSelector"], caller.labels))
            for peer in peers
        )

    # Hosts and middlewares

    def _rules_by_row(self, hosts: Sequence[str]) -> dict[str, list[IngressRule]]:
        rules: dict[str, list[IngressRule]] = {row: [] for row in self._workloads}
        for host in (host for host in hosts if not stacks.host_problem(host, self._zone)):
            for rule in self._old.rules_for(host):
                row = (
                    self._old.row_behind(rule.service)
                    if rule.namespace == self._old.namespace
                    else ""
                )
                port = self._old.target_port(rule.service, rule.port)
                if (
                    row in rules
                    and port == self._old.port_of(self._workloads[row])
                    and re.fullmatch(_PATH, rule.path)
                ):
                    rules[row].append(rule)
        return rules

    def _hosts(self, row: str) -> list[str]:
        """A path needs no entry when the next shorter one leads to the same row."""
        everybody = [(rule, name) for name, rules in self._rules.items() for rule in rules]
        entries = []
        for rule in self._rules[row]:
            above = [(len(r.path), name) for r, name in everybody if _is_above(r, rule)]
            if max(above, default=(0, ""))[1] != row:
                entries.append(self._label(rule.host) + rule.path.rstrip("/"))
        return list(dict.fromkeys(entries))

    def _label(self, host: str) -> str:
        return host.removesuffix(self._zone).removesuffix(".") or "@"

    def _middlewares_of(self, row: str) -> list[Fields]:
        """Each gets the widest place in which every route has it: the row, a host, or a path."""
        chains = {rule: [*self._chain(rule)] for rule in self._rules[row]}
        has_one_host = len({rule.host for rule in chains}) == 1
        entries: list[Fields] = []
        for rule in sorted(chains, key=lambda rule: -len(chains[rule])):
            for spec in chains[rule]:
                top = min(
                    (r for r in chains if spec in chains[r] and (r is rule or _is_above(r, rule))),
                    key=lambda r: len(r.path),
                )
                place = {} if has_one_host else {"host": self._label(top.host)}
                place |= {} if top.path == "/" else {"path": top.path}
                entry = spec if all(spec in chain for chain in chains.values()) else spec | place
                entries += [] if entry in entries else [entry]
        return entries

    def _chain(self, rule: IngressRule) -> Iterator[Fields]:
        for _, middleware in self._middlewares.chain(rule.middlewares):
            for kind, options in (dig(middleware, "spec") or {}).items():
                if kind in ("basicAuth", "digestAuth"):
                    if users := users_of(self._old, middleware):
                        name = self._secrets.add(f"{name_of(middleware).upper()}_USERS", users)
                        yield {kind: {**options, "secret": name}}
                elif not holds_a_secret(kind, options):
                    yield {kind: self._old.for_traefik(options)}


def _is_above(upper: IngressRule, lower: IngressRule) -> bool:
    return (
        upper.host == lower.host and upper.path != lower.path and lower.path.startswith(upper.path)
    )


def texts_of(workload: Workload) -> Iterator[tuple[str, str]]:
    """Everything that may hold an address, each with the name of its variable or file."""
    yield from ((name, value.text) for name, value in workload.variables.items())
    yield from ((value.key, value.text) for value in workload.files.values())
    yield from (("", word) for word in workload.command)


def users_of(old: OldApplication, middleware: Object) -> str:
    """The lines of htpasswd that a middleware's Secret comes to. Empty when it is missing."""
    name = dig(next(iter(middleware["spec"].values())), "secret")
    secret = name and old.cluster.find("Secret", name, middleware["metadata"]["namespace"])
    data = {key: value.text for key, value in data_of(secret, is_secret=True).items()}
    if dig(secret, "type") == "kubernetes.io/basic-auth":  # Traefik hashes it in the same way.
        digest = b64encode(hashlib.sha1(data["password"].encode()).digest()).decode()
        return f"{data['username']}:{{SHA}}{digest}"
    lines = (line.strip() for text in data.values() for line in text.splitlines())
    return "\n".join(line for line in lines if line and not line.startswith("#"))


def rights_of(old: OldApplication, workload: Workload) -> list[Object]:
    """The rules of all roles that its ServiceAccount has."""
    account = (workload.spec.get("serviceAccountName", "default"), old.namespace)
    rules: list[Object] = []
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
            rules += (
                dig(old.cluster.find(kind, name, old.namespace * (kind == "Role")), "rules") or ()
            )
    return rules


def _container(workload: Workload, usual: Mapping[str, Any]) -> Fields:
    """User, writable folders, sizes and times. `usual`: what the row has without them."""
    container, fields = workload.container, {}
    security = (workload.spec.get("securityContext") or {}) | (
        container.get("securityContext") or {}
    )
    if user := security.get("runAsUser") or dig(workload.status, "user", "linux", "uid"):
        fields["user"] = user
    writable = [
        path for path, volume in workload.mounts.items() if "emptyDir" in volume and path != "/tmp"
    ]
    fields["writable"] = writable + ([] if security.get("readOnlyRootFilesystem") else ["/"])
    if cpu := dig(container, "resources", "requests", "cpu"):
        fields["cpu"] = cpu
    if memory := dig(container, "resources", "limits", "memory"):
        fields["memory"] = _size(memory)
    limits = [dig(volume, "emptyDir", "sizeLimit") for volume in workload.mounts.values()]
    limits += [dig(container, "resources", "limits", "ephemeral-storage")]
    fields["disk"] = _size(
        max(*filter(None, limits), usual.get("disk", _DEFAULTS["disk"]), "0", key=_bytes)
    )
    probe = container.get("startupProbe") or container.get("livenessProbe") or {}
    start = probe.get("initialDelaySeconds", 0) + probe.get("failureThreshold", 0) * probe.get(
        "periodSeconds", 0
    )
    stop = workload.spec["terminationGracePeriodSeconds"]
    for name, seconds in (("startSeconds", start), ("stopSeconds", stop)):
        fields[name] = max(seconds, usual.get(name, _DEFAULTS[name]))
    return fields


def _bytes(quantity: str) -> float:
    number, unit = re.findall(r"([\d.e+]+)(\D*)", quantity)[0]
    power = -1 if unit == "m" else " KMGTPE".index(unit[:1].upper() or " ")
    return float(number) * float((1024 if unit.endswith("i") else 1000) ** power)


def _size(quantity: str) -> str:
    """The API server writes 1.2Gi in thousandths of a byte."""
    return quantity if quantity[-1] in "iMG" else f"{math.ceil(_bytes(quantity) / 2**20)}Mi"
