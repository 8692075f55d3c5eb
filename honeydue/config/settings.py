"""The settings of one stack: every choice and its check, one line each.

`load()` reads them from `Pulumi.<stack>.yaml` (there in camelCase, under `honeydue:`) and reports
everything that is wrong at once. A check of two settings stands at the later one, and runs only
when the earlier one is valid. A secret's `description` says where a new one comes from.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from ipaddress import IPv4Address, IPv4Network, IPv6Network
from pathlib import Path
from typing import Annotated, Any, Final, Literal

import pulumi
import yaml
from pulumi.runtime import config as pulumi_config
from pydantic import (
    AfterValidator,
    BeforeValidator,
    Field,
    SecretStr,
    ValidationError,
    ValidationInfo,
    field_validator,
    model_validator,
)

from honeydue.config import (
    networks,
    preset,
    services,
    stacks,
    table,
    validators,
    variables,
    versions,
)
from honeydue.config.base import (
    REMOVE,
    Advice,
    Commit,
    Error,
    Folder,
    Place,
    Secret,
    Section,
    WholeNumber,
    YesOrNo,
    errors_of,
    refuse,
    secret,
    text,
)
from honeydue.config.database import PARTS, Connection, DatabaseSettings
from honeydue.config.messages import SettingsError, explain, fields, is_secret
from honeydue.config.services import ALL, REDIS, Build, HostAndPath, Service, Table
from honeydue.config.validators import matching, one_of

# Hetzner's locations. CX servers are sold in eu-central only (docs.hetzner.com, 2026-11).
ZONES: Final = {
    "fsn1": "eu-central",
    "nbg1": "eu-central",
    "hel1": "eu-central",
    "ash": "us-east",
    "hil": "us-west",
    "sin": "ap-southeast",
}
EVICTION_POLICIES: Final = (
    *("noeviction", "allkeys-lru", "allkeys-lfu", "allkeys-random"),
    *("volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl"),
)
HTTPS: Final = 443
_NO_ZONE: Final = "zone.invalid"
# For the shell: the address of this machine, as Cloudflare sees it.
_OWN_ADDRESS: Final = "\"$(curl -4s https://cloudflare.com/cdn-cgi/trace | sed -n 's/^ip=//p')/32\""


OperatorNetwork = Annotated[IPv4Network | IPv6Network, BeforeValidator(validators.operator_network)]
Host = Annotated[str, AfterValidator(validators.host)]
Email = Annotated[str, text(r"[^@\s,]+@[^@\s,]+\.[a-z]+", "an e-mail address in lower case")]
Location = Annotated[str, AfterValidator(one_of(*ZONES))]
SshPublicKey = Annotated[str, AfterValidator(validators.ssh_public_key)]
ClusterName = Annotated[
    str, text(r"[a-z0-9]([a-z0-9-]{0,38}[a-z0-9])?", "lower-case letters, digits and -")
]
NodeName = Annotated[str, text(r"[a-z0-9-]{1,50}-[1-9][0-9]{0,2}", "<name>-<number>")]
# Images are built for amd64 (CAX is Arm), and a manager with workloads needs 4 GB.
ServerType = Annotated[
    str, text(r"(?!cx11|cpx1[12])(cx|cpx|ccx)[0-9]{2}", "x86 with 4 GB or more, such as cx33")
]
Digest = Annotated[str, text(r"sha256:[0-9a-f]{64}", "sha256: and 64 hexadecimal digits")]
K3sRelease = Annotated[
    str, text(versions.K3S_PATTERN + "@sha256:[0-9a-f]{64}", "<version>@sha256:<checksum>")
]
ZoneId = Annotated[str, text(r"[0-9a-f]{32}", "32 hexadecimal digits")]
Namespace = Annotated[str, text(r"[a-z0-9]+([._/-][a-z0-9]+)*", "in lower case")]
UserName = Annotated[str, text(r"[^\s:]+", "a user name of the registry")]
Person = Annotated[str, text(r"[a-z][a-z0-9-]{0,30}", "a short name in lower case")]

HcloudToken = Annotated[SecretStr, secret(matching(r"[A-Za-z0-9]{64}", "64 letters and digits"))]
CloudflareToken = Annotated[
    SecretStr, secret(matching(r"[A-Za-z0-9_-]{40,80}", "40 to 80 letters, digits, - and _"))
]


class Operator(Section):
    """Who may reach the API server (6443) and ssh (22), and the key that every server gets."""

    api_cidrs: tuple[OperatorNetwork, ...] = Field(examples=[_OWN_ADDRESS])
    # Empty: port 22 is closed.
    ssh_cidrs: tuple[OperatorNetwork, ...] = Field(default=(), examples=[_OWN_ADDRESS])
    ssh_public_key: SshPublicKey = Field(examples=['"$(cat ~/.ssh/id_ed25519.pub)"'])

    @field_validator("api_cidrs")
    @classmethod
    def _at_least_one(cls, cidrs: tuple[OperatorNetwork, ...]) -> tuple[OperatorNetwork, ...]:
        if not cidrs:
            raise ValueError("is empty, and `pulumi up` itself must reach the API server")
        if all(cidr.version == 6 for cidr in cidrs):
            cause = "is missing: the API servers are reached by IPv4, and all others are IPv6"
            refuse(((len(cidrs),), cause, ""))
        return cidrs


class NodeSettings(Section):
    """One server. Its number (`honeydue-2` → 2) gives its private address: host 10 + number."""

    name: NodeName
    # A manager has a member of etcd and an API server, and runs pods too. An agent only runs pods.
    role: Literal["manager", "agent"] = "manager"
    # A server keeps both. For another one, the node leaves, and a new number joins.
    server_type: ServerType = "cx33"
    location: Location | None = None  # None: the cluster's

    @property
    def number(self) -> int:
        return int(self.name.rpartition("-")[2])


class ClusterSettings(Section):
    """honeydue:cluster: the nodes, and where they stand."""

    # Servers, network and images are named after it. Each stack needs its own.
    name: ClusterName
    location: Location = "nbg1"
    nodes: tuple[NodeSettings, ...] = (
        NodeSettings(name="honeydue-1"),
        NodeSettings(name="honeydue-2"),
        NodeSettings(name="honeydue-3"),
    )

    @field_validator("nodes")
    @classmethod
    def _one_cluster(
        cls, nodes: tuple[NodeSettings, ...], earlier: ValidationInfo
    ) -> tuple[NodeSettings, ...]:
        if sum(node.role == "manager" for node in nodes) not in (1, 3, 5, 7):
            raise ValueError("must have 1, 3, 5 or 7 managers: etcd needs a majority")
        refuse(*_node_errors(nodes, earlier.data))
        return nodes

    @property
    def managers(self) -> tuple[NodeSettings, ...]:
        return tuple(node for node in self.nodes if node.role == "manager")

    @property
    def founder(self) -> NodeSettings:
        """The one node that may found the cluster, when no peer answers it."""
        return self.managers[0]

    def private_ip(self, node: NodeSettings) -> IPv4Address:
        """`honeydue-1` has 10.10.1.11."""
        return networks.NODES[10 + node.number]

    @property
    def network_zone(self) -> str:
        return ZONES[self.location]

    def location_of(self, node: NodeSettings) -> str:
        return node.location or self.location


def _node_errors(nodes: tuple[NodeSettings, ...], cluster: Mapping[str, Any]) -> Iterator[Error]:
    """`cluster` holds those of its settings that are right by themselves."""
    names = [node.name for node in nodes]
    for i, node in enumerate(nodes):
        cluster_name = cluster.get("name", node.name.rpartition("-")[0])
        free = next(
            f"{cluster_name}-{n}" for n in range(1, 202) if f"{cluster_name}-{n}" not in names
        )
        if node.name != f"{cluster_name}-{node.number}" or node.name in names[:i]:
            yield (i, "name"), f"must be {cluster_name}- and a number that no other has", free
        elif node.number > 200:  # its private address follows from it
            yield (i, "name"), "has a number over 200", free
        location = cluster.get("location")
        zone = ZONES.get(node.location or location or "")
        if location and zone != ZONES[location]:
            why = f"is not in the network zone of {location}, {ZONES[location]}"
            yield (i, "location"), why, ""
        if node.server_type.startswith("cx") and zone not in ("eu-central", None):
            yield (i, "serverType"), "is sold in Europe only", "cpx31"


class DnsSettings(Section):
    """honeydue:dns: the zone at Cloudflare, and its protection."""

    zone_id: ZoneId  # Cloudflare's dashboard, the zone's overview
    zone: Host  # myhoneydue.com
    # Added to the name of each host: api-staging. By default none in prod, else the stack's name.
    suffix: Annotated[str, Field(pattern=r"^([a-z0-9]([a-z0-9-]*[a-z0-9])?)?$")] = ""
    # For the whole zone. flexible: clear text to the nodes. full: any certificate is believed.
    ssl: Literal["flexible", "full", "strict"] = "strict"
    # Requests to the API in ten seconds from one address. More get 429. 0: no limit.
    client_limit: WholeNumber | None = Field(default=None, ge=0, le=10_000, examples=["100"])
    # Who may open `adminHosts`, by Cloudflare Access. Empty: everybody gets to their login.
    admin_emails: tuple[Email, ...] = Field(default=(), examples=['"$(git config user.email)"'])
    admin_hosts: tuple[HostAndPath, ...] = ()

    @field_validator("admin_hosts")
    @classmethod
    def _whole_names(cls, entries: tuple[str, ...], earlier: ValidationInfo) -> tuple[str, ...]:
        zone, suffix = earlier.data.get("zone", ""), earlier.data.get("suffix", "")
        hosts = tuple(stacks.host(entry, zone, suffix) for entry in entries)
        problems = (stacks.host_problem(host.partition("/")[0], zone) for host in hosts)
        refuse(*(((index,), cause, "") for index, cause in enumerate(problems) if cause and zone))
        return hosts


class RedisSettings(Section):
    """Redis' `maxmemory` and `maxmemory-policy`. Its pod gets half as much again."""

    memory: Annotated[str, text(r"[1-9]\d*[MG]i", "a size such as 256Mi or 1Gi")] = "256Mi"
    # Cache and queue share the memory. The queue's locks expire as the cache's keys do, so any
    # other policy may delete a lock to make room, and a task without its lock runs twice.
    eviction_policy: Annotated[str, AfterValidator(one_of(*EVICTION_POLICIES))] = "noeviction"

    @property
    def mebibytes(self) -> int:
        return int(self.memory[:-2]) * (1024 if self.memory.endswith("Gi") else 1)


class RegistryAuth(Section):
    """The registry, with the credentials of everything that only reads images: nodes, pods,
    look-ups, and Pulumi's docker plugin, which wants it under this name and in this form."""

    address: Annotated[str, AfterValidator(validators.registry)]  # gitea.treytartt.com
    username: UserName
    password: Secret = Field(description="the registry: a token that may only pull")

    @property
    def server(self) -> str:
        """The address as it begins the name of an image."""
        return self.address.removeprefix("http://")


class Registry(Section):
    """honeydue:registry: where builds push their images."""

    namespace: Namespace  # admin
    token: Secret = Field(description="the registry: a token that may push")


class App(Section):
    """honeydue:app: the application's repository."""

    # The checkout: absolute, or relative to this repository. Read only when a release is built.
    path: Folder = Field(examples=["../honeyDueAPI-go"])


class Move(Section):
    """Exists as long as the old cluster does (docs/moving-in.md). `ops move` writes
    `users` and `worker` before it moves them."""

    users: Literal["old", "new"]
    worker: Literal["old", "none", "new"]  # none: while the queue is copied
    kubeconfig: str  # the file that opens the old cluster
    # The rows that run in one cluster at a time → their Deployment or CronJob in the old one.
    workers: dict[str, str] = {}
    accepted: tuple[str, ...] = ()  # differences between the clusters, by `ops move --accept`


class Settings(Section):
    """Everything in Pulumi.<stack>.yaml, validated. `load` and `parse` make it."""

    stack: str = Field(alias="pulumi:stack")
    hcloud_token: HcloudToken = Field(description="Hetzner: your project, Security, API tokens")
    cloudflare_token: CloudflareToken = Field(description="Cloudflare: your profile, API tokens")
    protect: YesOrNo = True  # False, then `up`, is the documented first half of `destroy`
    preset: Literal["honeydue"] | None = None  # its defaults and checks (preset.py)
    move: Move | None = None
    # Fingerprints of the variables that ran in the old cluster. No rule refuses these values.
    inherited: SecretStr = SecretStr("")
    operator: Operator
    cluster: ClusterSettings
    # What new nodes install. `init` and `nodes upgrade` write it.
    k3s: K3sRelease = Field(default=versions.K3S, alias="k3s")
    services: dict[str, Service]  # what the application is made of (services.py)
    dns: DnsSettings
    database: DatabaseSettings
    redis: RedisSettings = RedisSettings()
    # A table that builds nothing needs none of these four.
    registry_auth: tuple[RegistryAuth] | None = Field(default=None, alias="docker:registryAuth")
    registry: Registry | None = None
    app: App | None = None
    # The application's commit that runs. Its images are built when it changes.
    release: Commit | None = Field(
        default=None, examples=['"$(git -C ../honeyDueAPI-go rev-parse --short HEAD)"']
    )
    # Written by `ops deploy`: these images are not built again (digests.py).
    images: dict[str, Digest] = {}
    # Who has a kubeconfig. Another number makes a new one, and the old one opens nothing any more.
    kubeconfigs: dict[Person, WholeNumber] = {}  # the operator always has one
    environment: dict[str, str]  # the variables that the rows share, with honeyDue's defaults
    secrets: dict[str, SecretStr] = Field(description="each one where it came from")
    # True when DB_MAX_OPEN_CONNS follows from the number of pods.
    derives_connections: bool = Field(default=False, alias="pulumi:derivesConnections")
    _config: dict[str, Any] = {}

    @property
    def config(self) -> Mapping[str, Any]:
        """The same as plain data, as the operator has written it. Secrets are in clear."""
        return self._config

    @field_validator("kubeconfigs")
    @classmethod
    def _with_the_operator(cls, people: dict[str, int]) -> dict[str, int]:
        return {"operator": 1} | people

    @field_validator("release")
    @classmethod
    def _needed_for_builds(cls, release: str | None, earlier: ValidationInfo) -> str | None:
        if not release and _builds_the_application(earlier.data["services"]):
            raise ValueError("is required")
        return release

    @field_validator("dns")
    @classmethod
    def _protects_a_host(cls, dns: DnsSettings, earlier: ValidationInfo) -> DnsSettings:
        """A misspelt host would leave the panel open."""
        rows = earlier.data["services"]
        if dns.admin_emails and not dns.admin_hosts:
            panel = next(iter(services.hosts(filter(preset.has_pages, rows.values()))), "")
            refuse((("adminHosts",), "is missing: which hosts do adminEmails protect?", panel))
        known = services.hosts(rows.values())
        for index, host in enumerate(dns.admin_hosts):
            if rows and host.partition("/")[0] not in known:
                refuse((("adminHosts", index), "is a host of no row in honeydue:services", ""))
        return dns

    @field_validator("environment", mode="before")
    @classmethod
    def _check_environment(cls, given: object, earlier: ValidationInfo) -> object:
        if not isinstance(given, dict):
            raise ValueError("must be an object of KEY: value")
        rows, dns, database = (earlier.data.get(key) for key in ("services", "dns", "database"))
        assert rows is not None  # `parse` has read it
        names = {"database": stacks.database(earlier.data["stack"])}
        environment = preset.complete(given, rows, **names, **({"zone": dns.zone} if dns else {}))
        inherited = earlier.data.get("inherited")
        wrong = _new(_variable_errors("environment", environment, rows), environment, inherited)
        right = {name: str(value) for name, value in environment.items()}
        for (name, *_), _, _ in wrong:
            right.pop(str(name), None)
        if database and preset.is_honeydue(rows) and preset.CONNECTIONS in right:
            if given.get(preset.CONNECTIONS) is None:
                usual = int(right[preset.CONNECTIONS])
                right[preset.CONNECTIONS] = str(min(usual, preset.share_of_a_pod(database, rows)))
            elif not preset.is_pooled(database, right):
                wrong += _new(preset.too_many_connections(database, rows, right), right, inherited)
        refuse(*wrong)
        return right

    @field_validator("secrets", mode="before")
    @classmethod
    def _check_secrets(cls, given: object, earlier: ValidationInfo) -> object:
        if not isinstance(given, dict):
            raise ValueError("must be an object of KEY: value")
        given = {name: value for name, value in given.items() if value is not None}
        rows = earlier.data["services"]
        errors = [
            *_variable_errors("secrets", given, rows),
            *variables.missing_secrets(given, rows),
        ]
        refuse(*_new(errors, given, earlier.data.get("inherited")))
        return given

    @model_validator(mode="after")
    def _variables_fit_together(self) -> Settings:
        values = self.environment | self.secret_values
        if preset.is_honeydue(self.services):
            refuse(*_new(preset.mismatches(values), values, self.inherited))
        refuse(*self._database_errors())
        return self

    def _database_errors(self) -> Iterator[Error]:
        users = [f"the row {row.name}" for row in self.services.values() if row.database]
        users += ["database.backups"] if self.database.backups else []
        written = self.database.model_dump(by_alias=True, exclude_unset=True)
        for part in PARTS:
            place = preset.database_place(part, self.services)
            if part in written and place[0] != "database":
                cause = f"is said already: with the preset, it is honeydue:{'.'.join(place)}"
                yield ("database", part), cause, REMOVE
            elif users and part not in self.connection:
                yield place, f"is missing: {users[0]} needs it", ""
        sources = {preset.database_place(part, self.services)[1] for part in PARTS}
        others = {*self.secrets, *self.environment} - sources
        for pod in self.services.values():
            for name in pod.database.keys() & others:
                place = ("secrets" if name in self.secrets else "environment", name)
                yield place, f"is said already: {pod.row} gets it from honeydue:database", REMOVE

    def doubts(self) -> Iterator[Error]:
        """Settings that are allowed, and usually wrong."""
        if preset.is_honeydue(self.services):
            yield from preset.doubts(self.environment, self.secrets)
            excess = preset.too_many_connections(self.database, self.services, self.environment)
            for place, cause, right in excess:
                yield ("environment", *place), cause, right
        elif self.preset:
            fix = Advice("give honeyDue's API its build.target again; or delete this line")
            yield ("preset",), "gives no defaults and opens no port: no row builds its stage", fix
        if backups := self.database.backups:
            host = backups.host or self.connection["host"]
            if "-pooler." in host:
                cause = "must name the direct host: no backup goes through a pooler"
                yield ("database", "backups", "host"), cause, host.replace("-pooler.", ".")
        for service in services.with_pre_deploy_jobs(self.services):
            known = {*self.variables_of(service), *self.secret_variables_of(service)}
            known |= {*service.environment, *(["PORT"] if service.port else ())}
            named = {
                name for text in service.environment.values() for name in table.references(text)
            }
            for name in sorted(named - known):
                cause = f"names $({name}), which is no variable of this row, and stays as it is"
                fix = Advice(f"give the row {name}, or write $$({name})")
                yield ("services", service.row, "environment"), cause, fix

        for service in self.services.values():
            own = [*service.environment.values(), *service.command]
            shared = self.variables_of(service).values()
            yield from table.doubtful_addresses(service, self.services, own, shared)

    # What a row gets

    @property
    def secret_values(self) -> dict[str, str]:
        return {name: value.get_secret_value() for name, value in self.secrets.items()}

    @property
    def connection(self) -> Connection:
        if not preset.is_honeydue(self.services):
            return self.database.connection
        values = self.environment | self.secret_values
        return {part: values[name] for part, (_, name) in preset.DATABASE.items() if name in values}

    def secret_values_of(self, service: Service) -> dict[str, str]:
        """A row's secrets in clear, with its variables of the database. Not those of Redis."""
        values = self.secret_values
        for name, form in service.database.items():
            values[name] = self.database.in_form(form, self.connection)
        return {name: values[name] for name in self.secrets_of(service) if name in values}

    def egress_of(self, service: Service) -> list[int]:
        """The TCP ports that a row may reach outside of the cluster, sorted."""
        ports = {HTTPS, *service.egress}
        if service.database:
            ports.add(int(self.connection["port"]))
        if preset.is_honeydue(self.services):
            ports |= preset.egress(service, self.values_of(service))
        return sorted(ports)

    def variables_of(self, service: Service) -> dict[str, str]:
        """The shared variables of a row. Its own `environment` comes on top."""
        shared = preset.shared_with(service, self.environment)
        if service.name != service.row and self.derives_connections:
            shared.pop(preset.CONNECTIONS, None)  # or other replicas would run `preDeploy`
        return shared

    def secrets_of(self, service: Service) -> list[str]:
        """The names of a row's secrets, sorted."""
        names = {*self.secrets} if service.secrets == ALL else set()
        of_redis = variables.OF_REDIS if REDIS in service.calls else ()
        return sorted(names.union(service.pod_secrets, service.database, of_redis))

    def secret_variables_of(self, service: Service) -> list[str]:
        """Those of its secrets that are no files, and those that its `environment` names. A folder
        takes only the operator's secrets out of the variables, and not those of Redis."""
        files = {file.secret for file in service.files.values()}
        if any(file.secrets for file in service.files.values()):
            files.update(self.secrets)
        named = {name for text in service.environment.values() for name in table.references(text)}
        return [name for name in self.secrets_of(service) if name in named or name not in files]

    def values_of(self, service: Service) -> dict[str, str]:
        """All variables and secrets that the operator gives a row, secrets in clear."""
        return self.variables_of(service) | self.secret_values_of(service) | service.environment

    @property
    def builds(self) -> dict[str, Build]:
        """Row → its build, complete with its commit, its checkout and all its arguments."""
        shared = variables.build_arguments(self.environment)
        builds = {row.name: row.build for row in services.built(self.services) if row.build}
        for name, build in builds.items():
            if not build.path and self.app:
                own = {"path": self.app.path, "commit": self.release, "args": shared | build.args}
                builds[name] = build.model_copy(update=own)
        return builds

    # Names

    @property
    def hosts(self) -> list[str]:
        """Every host that has DNS records. The primary's come first."""
        return services.hosts(self.services.values())

    @property
    def labels(self) -> dict[str, str]:
        """The labels that mark a Hetzner resource as this stack's."""
        return {"cluster": self.cluster.name, "stack": self.stack, "managed-by": "pulumi"}

    @property
    def cluster_identifier(self) -> str:
        """The Kubernetes provider's identity of the cluster, equal from the first deploy to the
        last: without it a changed kubeconfig would plan the replacement of every workload."""
        return f"{self.cluster.name}-{self.stack}"

    @property
    def image_prefix(self) -> str:
        """`gitea.treytartt.com/admin/honeydue`; `-<row>` follows. Empty without a registry."""
        if not (self.registry_auth and self.registry):
            return ""
        return f"{self.registry_auth[0].server}/{self.registry.namespace}/{self.cluster.name}"


def _builds_the_application(rows: Table) -> bool:
    return any(service.repository == "" for service in rows.values())


def _variable_errors(setting: str, values: Mapping[str, object], rows: Table) -> Iterator[Error]:
    yield from variables.errors(values, rows)
    if preset.is_honeydue(rows):
        yield from preset.errors(setting, values)


def _new(
    errors: Iterable[Error], values: Mapping[Any, object], inherited: SecretStr | None
) -> list[Error]:
    """Drops errors about values imported from the old cluster."""
    known = inherited.get_secret_value() if inherited else ""
    return [
        (place, cause, right)
        for place, cause, right in errors
        if variables.fingerprint(place[-1], values.get(place[-1])) not in known
    ]


def load() -> Settings:
    """Reads the running stack's configuration; raises pulumi.RunError with every error at once."""
    stack = pulumi.get_stack()
    # `pulumi.Config` reads known keys only; a misspelt one is found in the whole map.
    everything = {**pulumi_config.get_config_env(), **pulumi_config.CONFIG.get()}
    # Pulumi calls a whole section secret when one of its values is. Only the file tells them apart.
    file = Path(f"Pulumi.{stack}.yaml")
    source = file.read_bytes() if file.exists() else b"{}"
    written = yaml.safe_load(source).get("config")
    spelled = yaml.load(source, yaml.BaseLoader).get("config")  # every value as its text
    try:
        settings = parse(stack, everything, written=written, spelled=spelled)
    except SettingsError as error:
        problem = str(error)
    else:
        for doubt in settings.doubts():
            pulumi.log.warn(str(explain(doubt, fields(Settings), stack)).strip())
        return settings
    # Outside the except block: no chain of causes that could be printed with its values.
    raise pulumi.RunError(problem)


def parse(
    stack: str,
    config: Mapping[str, object],
    *,
    written: Mapping[str, object] | None = None,
    spelled: Mapping[str, object] | None = None,
) -> Settings:
    """The settings, or a `SettingsError` with every problem.

    `config` maps keys (`honeydue:` may be left out) to text as Pulumi hands it over, objects as
    JSON, or to plain objects. `written`: the same as the file has it, with encrypted secrets.
    `spelled`: the file again, with each value as its text.
    """
    given: dict[str, Any] = {
        _short(key): _from_json(value) for key, value in config.items() if key[:7] != "pulumi:"
    }
    rows, in_rows = read_table(stack, given)
    wrong = [*wrongly_encrypted(written or {}), *_misread(spelled or {}, given)]
    wrong += [(("services", *place), cause, right) for place, cause, right in in_rows]
    try:
        settings = Settings.model_validate(
            _with_defaults(stack, given, rows), by_alias=True, by_name=False
        )
    except ValidationError as failure:
        wrong += errors_of(failure)
    errors: dict[Place, Error] = {}  # the first one of each place
    for error in wrong:
        errors.setdefault(error[0], error)
    if errors:
        known = fields(Settings)
        raise SettingsError(stack, [explain(error, known, stack) for error in errors.values()])
    settings._config = {key if ":" in key else f"honeydue:{key}": given[key] for key in given}
    return settings


def read_table(stack: str, config: Mapping[str, Any]) -> tuple[dict[str, Service], list[Error]]:
    """The table of these settings as far as it is right, and its errors. This needs no secret and
    no other setting to be right, so it also reads the settings of earlier releases."""
    given = {_short(key): value for key, value in config.items()}
    dns = given["dns"] if isinstance(given.get("dns"), dict) else {}
    zone, suffix = str(dns.get("zone")), dns.get("suffix")
    try:
        validators.host(zone)
    except ValueError:
        zone = _NO_ZONE  # The zone has its own error, and may be a secret in the wrong place.
    right_suffix = isinstance(suffix, str) and re.fullmatch("[a-z0-9-]*", suffix)
    rows, errors = table.read(
        given.get("services"), zone, str(suffix) if right_suffix else stacks.suffix(stack)
    )
    if given.get("preset"):
        rows = preset.with_stages(rows)
    return rows, [error for error in errors if f"zone {_NO_ZONE}" not in error[1]]


def _with_defaults(stack: str, config: Mapping[str, Any], rows: Table) -> dict[str, Any]:
    """Adds the names that follow from the stack's, and the sections that the table needs: then
    each missing line of a section is named, and not the section alone."""
    given = {**config, "services": rows, "pulumi:stack": stack}
    always = ("operator", "cluster", "dns", "database", "secrets", "environment")
    needed: dict[str, object] = {name: {} for name in always}
    for section, is_needed in (
        ({"registry": {}}, services.built(rows)),
        ({"app": {}, "release": None}, _builds_the_application(rows)),
    ):
        if is_needed:
            needed |= section
        elif rows:  # It may still be a placeholder.
            given |= dict.fromkeys(section)
    if services.built(rows):
        needed["docker:registryAuth"] = [{}]
    given |= {name: empty for name, empty in needed.items() if given.get(name) in (None, [])}
    cluster, dns, environment = given["cluster"], given["dns"], given["environment"]
    if isinstance(cluster, dict):
        name = cluster.get("name") or stacks.cluster(stack)
        nodes = [{"name": f"{name}-{number}"} for number in (1, 2, 3)]
        given["cluster"] = {"nodes": nodes, **cluster, "name": name}
    if isinstance(dns, dict) and dns.get("suffix") is None:
        given["dns"] = {**dns, "suffix": stacks.suffix(stack)}
    if isinstance(environment, dict):
        given["pulumi:derivesConnections"] = environment.get(preset.CONNECTIONS) is None
    return given


def wrongly_encrypted(written: Mapping[str, object]) -> Iterator[Error]:
    """Secrets that anybody can read in the settings file, and encrypted plain values."""
    secrets = {place for place, field in fields(Settings).items() if is_secret(field)}
    for place, value in _values({_short(key): section for key, section in written.items()}):
        names = tuple(part for part in place if isinstance(part, str))
        encrypted = isinstance(value, dict)
        if value and not encrypted and (names in secrets or place[0] == "secrets"):
            yield place, "is not encrypted; if it was ever committed, revoke it", ""
        elif encrypted and place[0] in ("environment", "services"):
            cause = "is encrypted, but pods get it in clear; secrets belong into honeydue:secrets"
            yield place, cause, REMOVE


def _misread(spelled: Mapping[str, object], given: Mapping[str, object]) -> Iterator[Error]:
    """Whole numbers that arrive as other text than the operator wrote: 010 arrives as 8."""
    sections = ("environment", "services")
    arrived = dict(_values({name: given.get(name) for name in sections}))
    for place, spelling in _values({_short(key): value for key, value in spelled.items()}):
        number = arrived.get(place)
        is_text = place[0] == "environment" or {"environment", "args", "command"} & {*place[2:]}
        is_odd = re.fullmatch(r"\+\d+|0[\dxob][\da-fA-F]*|\d+_[\d_]+", str(spelling))
        if is_text and is_odd and type(number) is int:
            fix = Advice("put it in quotes in Pulumi.{stack}.yaml")
            yield place, "is read as a number, and would reach the pods as other text", fix


def _values(given: object, place: Place = ()) -> Iterator[tuple[Place, object]]:
    """Each single value with its place. An encrypted one is `{"secure": "v1:…"}`."""
    if isinstance(given, list) or (isinstance(given, dict) and "secure" not in given):
        for key, value in given.items() if isinstance(given, dict) else enumerate(given):
            yield from _values(value, (*place, key))
    else:
        yield place, given


def _short(key: str) -> str:
    return key.removeprefix("honeydue:")


def _from_json(value: object) -> object:
    """Pulumi hands objects over as JSON text, and a key without a value as empty text."""
    if isinstance(value, str) and value[:1] in ("{", "["):
        with suppress(ValueError):
            return json.loads(value)
    return None if value == "" else value
