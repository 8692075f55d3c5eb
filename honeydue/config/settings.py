"""The settings of one stack, and what a row gets of them. parsing.py reads and checks them.

In Pulumi.<stack>.yaml they are in camelCase, under `honeydue:`. A secret's `description` says where
a new one comes from.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any, Final, Literal

from pydantic import Field, SecretStr, field_validator

from honeydue.config import preset, service_parsing, services, variables, versions
from honeydue.config.alerts import Alerts
from honeydue.config.base import MAY_BE_OFF, Commit, Section, WholeNumber, YesOrNo, text
from honeydue.config.cluster import ClusterSettings, HcloudToken, K3sRelease, Operator
from honeydue.config.database import Connection, DatabaseSettings
from honeydue.config.dns import CloudflareToken, DnsSettings
from honeydue.config.images import App, Digests, Registry, RegistryAuth
from honeydue.config.redis import RedisSettings
from honeydue.config.services import ALL, REDIS, Build, Service

HTTPS: Final = 443
Person = Annotated[str, text(r"[a-z][a-z0-9-]{0,30}", "a short name in lower case")]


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
    """Everything in Pulumi.<stack>.yaml, validated. `parsing.parse` makes it."""

    hcloud_token: HcloudToken = Field(description="Hetzner: your project, Security, API tokens")
    cloudflare_token: CloudflareToken = Field(description="Cloudflare: your profile, API tokens")
    protect: YesOrNo = True  # False, then `up`, is the documented first half of `destroy`
    preset: Literal["honeydue"] | None = None  # its defaults and checks (preset.py)
    # How long the new pods of a release are observed. 0 turns that and the canary off.
    verify_seconds: int = Field(default=60, ge=0, le=3600)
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
    alerts: Annotated[Alerts | None, MAY_BE_OFF] = None
    redis: RedisSettings = RedisSettings()
    # A table that builds nothing needs none of these four.
    registry_auth: tuple[RegistryAuth] | None = Field(default=None, alias="docker:registryAuth")
    registry: Registry | None = None
    app: App | None = None
    # The application's commit that runs. Its images are built when it changes.
    release: Commit | None = Field(
        default=None, examples=['"$(git -C ../honeyDueAPI-go rev-parse --short HEAD)"']
    )
    # Written by `ops deploy`: these images are not built again.
    images: Digests = {}
    # Who has a kubeconfig. Another number makes a new one, and the old one opens nothing any more.
    kubeconfigs: dict[Person, WholeNumber] = {}  # the operator always has one
    environment: dict[str, str]  # the variables that the rows share, with honeyDue's defaults
    secrets: dict[str, SecretStr] = Field(description="each one where it came from")
    _stack: str = ""
    _config: dict[str, Any] = {}

    def model_post_init(self, context: Any, /) -> None:
        self._stack = context["stack"]
        self._config = context["config"]

    @property
    def stack(self) -> str:
        return self._stack

    @property
    def config(self) -> Mapping[str, Any]:
        """The same as plain data, as the operator has written it. Secrets are in clear."""
        return self._config

    @field_validator("kubeconfigs")
    @classmethod
    def _with_the_operator(cls, people: dict[str, int]) -> dict[str, int]:
        return {"operator": 1} | people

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

    @property
    def direct_connection(self) -> Connection:
        """The connection that bypasses the pooler, if `directHost` is set."""
        host, _, port = (self.database.direct_host or "").partition(":")
        direct = {part: value for part, value in (("host", host), ("port", port)) if value}
        return {**self.connection, **direct}

    def connection_of(self, service: Service) -> Connection:
        """Return the direct connection for a migration, and the usual one for everything else."""
        return self.direct_connection if service.name != service.service_name else self.connection

    def database_ca_of(self, service: Service) -> str | None:
        """Return the CA bundle that is mounted into the service's pods, if any."""
        if service.database:
            return self.database.ca_bundle(self.connection)
        return self.database.ca if service.secrets == ALL else None

    def secret_values_of(self, service: Service) -> dict[str, str]:
        """A row's secrets in clear, with its variables of the database. Not those of Redis."""
        values = self.secret_values
        for name, form in service.database.items():
            values[name] = self.database.in_form(form, self.connection_of(service))
        return {name: values[name] for name in self.secrets_of(service) if name in values}

    def egress_of(self, service: Service) -> list[int]:
        """The TCP ports that a row may reach outside of the cluster, sorted."""
        ports = {HTTPS, *service.egress}
        if service.database:
            ports.add(int(self.connection_of(service)["port"]))
        if preset.is_honeydue(self.services):
            ports |= preset.egress(service, self.values_of(service))
        return sorted(ports)

    def variables_of(self, service: Service) -> dict[str, str]:
        """The shared variables of a row. Its own `environment` comes on top."""
        shared = preset.shared_with(service, self.environment)
        written = self._config.get("honeydue:environment") or {}
        if service.name != service.service_name and written.get(preset.CONNECTIONS) is None:
            shared.pop(preset.CONNECTIONS, None)  # The default depends on the number of replicas.
        if preset.is_honeydue(self.services):
            for part, value in self.connection_of(service).items():
                if (name := preset.DATABASE[part][1]) in shared:
                    shared[name] = value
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
        named = {
            name
            for text in service.environment.values()
            for name in service_parsing.references(text)
        }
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
