"""The settings of one stack: every choice and its check, one line each.

`load()` reads them from `Pulumi.<stack>.yaml` (there in camelCase, under `honeydue:`) and reports
everything that is wrong at once. A check of two settings stands at the later one, and runs only
when the earlier one is valid. A secret's `description` says where a new one comes from.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from ipaddress import IPv4Address, IPv4Network, IPv6Network
from pathlib import Path
from typing import Annotated, Any, Final, Literal
from urllib.parse import urlsplit

import pulumi
import yaml
from pulumi.runtime import config as pulumi_config
from pydantic import (
    AfterValidator,
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Field,
    SecretStr,
    ValidationError,
    ValidationInfo,
    field_validator,
    model_validator,
)
from pydantic.alias_generators import to_camel

from honeydue.application.manifests import BOOT_MINUTES, workloads
from honeydue.config import networks, stacks, validators, variables, versions
from honeydue.config.hashing import content_hash
from honeydue.config.messages import SettingsError, explain, fields, is_secret, refuse
from honeydue.config.validators import Check, matching, one_of
from honeydue.config.variables import Error, Place
from honeydue.images.build import INHERITED, BuildInputs
from honeydue.k3s.kubeconfig import PERSON
from honeydue.k3s.upgrade import VERSION
from honeydue.registry import Login

# Hetzner's locations. CX servers are sold in eu-central only (docs.hetzner.com, 2026-11).
ZONES: Final = {
    "fsn1": "eu-central",
    "nbg1": "eu-central",
    "hel1": "eu-central",
    "ash": "us-east",
    "hil": "us-west",
    "sin": "ap-southeast",
}
# For the shell: the address of this machine, as Cloudflare sees it.
_OWN_ADDRESS: Final = "\"$(curl -4s https://cloudflare.com/cdn-cgi/trace | sed -n 's/^ip=//p')/32\""


def _text(pattern: str, wanted: str) -> AfterValidator:
    return AfterValidator(matching(pattern, wanted))


def _secret(check: Check) -> AfterValidator:
    def checked(value: SecretStr) -> SecretStr:
        check(value.get_secret_value())
        return value

    return AfterValidator(checked)


def _true_or_false(value: object) -> object:
    """Pulumi hands both over as text. pydantic's own conversion would take `no` and `0` too."""
    return {"true": True, "false": False}.get(str(value), value)


def _commit(value: object) -> object:
    """`pulumi config set --path` makes a number of a commit without a letter."""
    return str(value) if type(value) is int and value >= 1_000_000 else value


YesOrNo = Annotated[bool, BeforeValidator(_true_or_false), Field(strict=True)]
WholeNumber = Annotated[int, Field(strict=True)]
OperatorNetwork = Annotated[IPv4Network | IPv6Network, BeforeValidator(validators.operator_network)]
Host = Annotated[str, AfterValidator(validators.host)]
HostAndPort = Annotated[str, AfterValidator(validators.host_and_port)]
Email = Annotated[str, _text(r"[^@\s,]+@[^@\s,]+\.[a-z]+", "an e-mail address in lower case")]
Location = Annotated[str, AfterValidator(one_of(*ZONES))]
SshPublicKey = Annotated[str, AfterValidator(validators.ssh_public_key)]
ClusterName = Annotated[
    str, _text(r"[a-z0-9]([a-z0-9-]{0,38}[a-z0-9])?", "lower-case letters, digits and -")
]
NodeName = Annotated[str, _text(r"[a-z0-9-]{1,50}-[1-9][0-9]{0,2}", "<name>-<number>")]
# Images are built for amd64 (CAX is Arm), and a manager with workloads needs 4 GB.
ServerType = Annotated[
    str, _text(r"(?!cx11|cpx1[12])(cx|cpx|ccx)[0-9]{2}", "x86 with 4 GB or more, such as cx33")
]
Digest = Annotated[str, _text(r"sha256:[0-9a-f]{64}", "sha256: and 64 hexadecimal digits")]
K3sRelease = Annotated[str, _text(VERSION + "@sha256:[0-9a-f]{64}", "<version>@sha256:<checksum>")]
ZoneId = Annotated[str, _text(r"[0-9a-f]{32}", "32 hexadecimal digits")]
Commit = Annotated[
    str,
    BeforeValidator(_commit),
    _text(f"[0-9a-f]{{7,40}}|{INHERITED}", "a commit: 7 to 40 hexadecimal digits, in quotes"),
    AfterValidator(lambda commit: commit[:7] if len(commit) == 40 else commit),  # as images' tags
]
Folder = Annotated[str, _text(r"[^~].*", "a path without ~, which only a shell knows")]
Namespace = Annotated[str, _text(r"[a-z0-9]+([._-][a-z0-9]+)*", "in lower case, without /")]
UserName = Annotated[str, _text(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,38}", "a Gitea user name")]
Person = Annotated[str, _text(PERSON, "a short name in lower case")]
Authorities = Annotated[str, AfterValidator(validators.authorities)]
S3Region = Annotated[str, _text(r"[a-z][a-z0-9-]*", "an S3 region in lower case")]

HcloudToken = Annotated[SecretStr, _secret(matching(r"[A-Za-z0-9]{64}", "64 letters and digits"))]
CloudflareToken = Annotated[
    SecretStr, _secret(matching(r"[A-Za-z0-9_-]{40,80}", "40 to 80 letters, digits, - and _"))
]
Secret = Annotated[SecretStr, _secret(validators.secret)]
BackupPassword = Annotated[SecretStr, _secret(validators.random_secret)]


class _Section(BaseModel):
    model_config = ConfigDict(
        frozen=True,
        extra="forbid",
        alias_generator=to_camel,
        populate_by_name=True,
        validate_default=True,
        hide_input_in_errors=True,
    )

    @model_validator(mode="before")
    @classmethod
    def _without_empty_lines(cls, given: Any) -> Any:
        """`location:` with nothing behind it means the same as no such line."""
        if not isinstance(given, dict):
            return given
        return {key: value for key, value in given.items() if value is not None}


class Operator(_Section):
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
        return cidrs


class NodeSettings(_Section):
    """One server. Its number (`honeydue-2` → 2) gives its private address: host 10 + number."""

    name: NodeName
    # A manager has a member of etcd and an API server, and runs pods too. A worker only runs pods.
    role: Literal["manager", "worker"] = "manager"
    # A server keeps both. For another one, the node leaves, and a new number joins.
    server_type: ServerType = "cx33"
    location: Location | None = None  # None: the cluster's

    @property
    def number(self) -> int:
        return int(self.name.rpartition("-")[2])


class ClusterSettings(_Section):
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


class DnsSettings(_Section):
    zone_id: ZoneId  # Cloudflare's dashboard, the zone's overview
    zone: Host  # myhoneydue.com
    api: Host  # api.myhoneydue.com
    admin: Host
    landing: Host
    # For the whole zone. flexible: clear text to the nodes. full: any certificate is believed.
    ssl: Literal["flexible", "full", "strict"] = "strict"
    # Requests to the API in ten seconds from one address. More get 429. 0: no limit.
    client_limit: WholeNumber | None = Field(default=None, ge=0, le=10_000, examples=["100"])
    # Who may open the admin panel, by Cloudflare Access. Empty: everybody gets to its login.
    admin_emails: tuple[Email, ...] = Field(default=(), examples=['"$(git config user.email)"'])

    @property
    def hosts(self) -> tuple[str, str, str]:
        return self.api, self.admin, self.landing

    @field_validator("api", "admin", "landing")
    @classmethod
    def _in_the_zone(cls, host: str, earlier: ValidationInfo) -> str:
        zone = earlier.data.get("zone", host)
        if not f".{host}".endswith(f".{zone}"):
            raise ValueError(f"is not in the zone {zone}")
        name = host.removesuffix(zone).removesuffix(".")
        if "." in name:
            why = f"is more than one level below {zone}; Cloudflare's free certificate covers one"
            refuse(((), why, f"{name.replace('.', '-')}.{zone}"))
        if host in (earlier.data.get("api"), earlier.data.get("admin")):
            raise ValueError("must be a host of its own")
        return host


class DatabaseBackups(_Section):
    """The bucket where restic keeps the backups of the database."""

    endpoint: HostAndPort  # s3.us-west-004.backblazeb2.com
    region: S3Region
    access_key: Secret = Field(description="the id of a new key, at the bucket's vendor")
    secret_key: Secret = Field(description="that key")
    bucket: Annotated[str, AfterValidator(validators.bucket)]
    password: BackupPassword = Field(
        examples=["openssl rand -base64 48 |"],
        description="a random one. Take a new bucket with it: the old backups keep the old one",
    )
    # The database itself (host or host:port), when DB_HOST is a pooler.
    host: HostAndPort | None = None
    session_pooler: YesOrNo = False  # you know that this host gives each client its own session

    def restic(self, folder: str) -> dict[str, str]:
        """The variables that restic needs. `folder`: of this stack, in the bucket."""
        return {
            "RESTIC_REPOSITORY": f"s3:https://{self.endpoint}/{self.bucket}/{folder}",
            "RESTIC_PASSWORD": self.password.get_secret_value(),
            "AWS_DEFAULT_REGION": self.region,
            "AWS_ACCESS_KEY_ID": self.access_key.get_secret_value(),
            "AWS_SECRET_ACCESS_KEY": self.secret_key.get_secret_value(),
        }


class DatabaseSettings(_Section):
    """The external PostgreSQL."""

    # None: a CA that everybody trusts has signed its certificate.
    ca: Authorities | None = Field(default=None, examples=["< ca.pem"])
    max_connections: WholeNumber = Field(default=100, ge=20, le=100_000)  # SHOW max_connections
    backups: DatabaseBackups | None = None  # None: somebody else makes them


class RegistryAuth(_Section):
    """The registry, with the login of everything that only reads images: nodes, pods, look-ups, and
    Pulumi's docker plugin, which wants it under this name and in this form."""

    address: Annotated[str, AfterValidator(validators.registry)]  # gitea.treytartt.com
    username: UserName
    password: Secret = Field(description="Gitea: a token with read:package")

    @property
    def login(self) -> Login:
        server = self.address.removeprefix("http://")
        return Login(server, self.username, self.password.get_secret_value())


class Registry(_Section):
    namespace: Namespace  # admin
    token: Secret = Field(description="Gitea: a token with write:package")


class Images(_Section):
    """Digests in the registry, written by `python -m ops deploy`: this release is not built again.
    They change no resource."""

    commit: Commit
    build: str = ""  # the hash of their build arguments
    api: Digest
    worker: Digest
    admin: Digest


class App(_Section):
    # The checkout: absolute, or relative to this repository. Read only when a release is built.
    path: Folder = Field(examples=["../honeyDueAPI-go"])
    # How long api may start. It migrates the database first, and is killed when it takes longer.
    boot_minutes: WholeNumber = Field(default=BOOT_MINUTES, ge=4, le=1440)
    # Secrets that api and worker read as a file. The variable of that name holds its path.
    files: tuple[str, ...] = ()


class Move(_Section):
    """Exists as long as the old cluster does (docs/moving-in.md). `python -m ops move` writes
    `users` and `worker` before it moves them."""

    users: Literal["old", "new"]
    worker: Literal["old", "none", "new"]  # none: while the queue is copied
    kubeconfig: str  # the file that opens the old cluster
    old_worker: str  # its Deployment there


class Settings(_Section):
    stack: str = Field(alias="pulumi:stack")
    hcloud_token: HcloudToken = Field(description="Hetzner: your project, Security, API tokens")
    cloudflare_token: CloudflareToken = Field(description="Cloudflare: your profile, API tokens")
    protect: YesOrNo = True  # False, then `up`, is the documented first half of `destroy`
    move: Move | None = None
    # Fingerprints of the variables that ran in the old cluster. No rule refuses these values.
    inherited: SecretStr = SecretStr("")
    operator: Operator
    cluster: ClusterSettings
    # What new nodes install. `init` and `nodes upgrade` write it.
    k3s: K3sRelease = Field(default=versions.K3S, alias="k3s")
    dns: DnsSettings
    database: DatabaseSettings
    registry_auth: tuple[RegistryAuth] = Field(alias="docker:registryAuth")
    registry: Registry
    # What runs; images of another commit are built when it changes.
    release: Commit = Field(examples=['"$(git -C ../honeyDueAPI-go rev-parse --short HEAD)"'])
    images: Images | None = None  # of this release or of another one
    app: App
    # Who has a kubeconfig. Another number makes a new one, and the old one opens nothing any more.
    kubeconfigs: dict[Person, WholeNumber] = {}  # the operator always has one
    environment: dict[str, str]  # the application's variables: become the ConfigMaps
    secrets: dict[str, SecretStr] = Field(description="each one where it came from")

    @field_validator("kubeconfigs")
    @classmethod
    def _with_the_operator(cls, people: dict[str, int]) -> dict[str, int]:
        return {"operator": 1} | people

    @field_validator("environment", mode="before")
    @classmethod
    def _check_environment(cls, given: object, earlier: ValidationInfo) -> object:
        if not isinstance(given, dict):
            raise ValueError("must be an object of KEY: value")
        dns, database = earlier.data.get("dns"), earlier.data.get("database")
        names = {"database": stacks.database(earlier.data["stack"])}
        if dns:
            names |= {"zone": dns.zone, "api": dns.api, "admin": dns.admin, "landing": dns.landing}
        environment = variables.complete(given, **names)
        inherited = earlier.data.get("inherited")
        wrong = _new(variables.environment_errors(environment), environment, inherited)
        right = {name: str(value) for name, value in environment.items()}
        for (name, *_), _, _ in wrong:
            right.pop(str(name), None)
        cluster = earlier.data.get("cluster")
        nodes = len(cluster.nodes) if cluster else 3
        refuse(*wrong, *_new(_unfit(right, dns, database, nodes), right, inherited))
        return right

    @field_validator("secrets", mode="before")
    @classmethod
    def _check_secrets(cls, given: object, earlier: ValidationInfo) -> object:
        if not isinstance(given, dict):
            raise ValueError("must be an object of KEY: value")
        given = {name: value for name, value in given.items() if value is not None}
        refuse(*_new(variables.secret_errors(given), given, earlier.data.get("inherited")))
        return given

    @model_validator(mode="after")
    def _variables_fit_together(self) -> Settings:
        secrets = {name: value.get_secret_value() for name, value in self.secrets.items()}
        unfit = variables.mismatches(self.environment, secrets)
        refuse(*_new(unfit, self.environment | secrets, self.inherited))
        missing = [name for name in self.app.files if name not in secrets]
        refuse(*((("secrets", name), "is missing: app.files names it", "") for name in missing))
        return self

    @property
    def build(self) -> str:
        """The hash of the build arguments. With other ones, a commit has other images."""
        return content_hash(variables.build_arguments(self.environment))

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
    def reader(self) -> Login:
        """The registry's login of nodes, pods and look-ups."""
        return self.registry_auth[0].login

    @property
    def image_prefix(self) -> str:
        """`gitea.treytartt.com/admin/honeydue`; `-api` and the others follow."""
        return f"{self.reader.server}/{self.registry.namespace}/{self.cluster.name}"

    @property
    def build_inputs(self) -> BuildInputs:
        images = self.images
        digests: tuple[str, ...] = ()
        if images and (images.commit, images.build) == (self.release, self.build):
            digests = (images.api, images.worker, images.admin)
        return BuildInputs(
            release=self.release,
            image_prefix=self.image_prefix,
            checkout=self.app.path,
            digests=digests,
            arguments=variables.build_arguments(self.environment),
            reader=self.reader,
            writer=replace(self.reader, token=self.registry.token.get_secret_value()),
        )


def _new(
    errors: Iterable[Error], values: Mapping[Any, object], inherited: SecretStr | None
) -> list[Error]:
    """Keeps the errors of new values. A value that ran in the old cluster is right."""
    known = inherited.get_secret_value() if inherited else ""
    return [
        (place, cause, right)
        for place, cause, right in errors
        if variables.fingerprint(place[-1], values.get(place[-1])) not in known
    ]


def _unfit(
    environment: Mapping[str, str],
    dns: DnsSettings | None,
    database: DatabaseSettings | None,
    nodes: int,
) -> Iterator[Error]:
    """Variables that do not fit to these settings. None: that one is wrong by itself."""
    if dns:
        for name in ("BASE_URL", "NEXT_PUBLIC_API_URL"):
            if name in environment and urlsplit(environment[name]).hostname != dns.api:
                yield (name,), f"must be at dns.api, {dns.api}", f"https://{dns.api}"
        lists = {"ALLOWED_HOSTS": dns.api, "CORS_ALLOWED_ORIGINS": f"https://{dns.admin}"}
        for name, needed in lists.items():
            if name in environment and needed not in environment[name].split(","):
                yield (name,), f"must contain {needed}", f"{needed},{environment[name]}"
    # Else the new pods of a release cannot connect. PostgreSQL keeps three for its superuser.
    most = int(environment.get("DB_MAX_OPEN_CONNS", 0))
    pods = sum(workload.most for workload in workloads(nodes=nodes) if workload.secrets)
    if database and most * pods > database.max_connections - 3:
        why = f"is too much: {pods} pods run during a rollout, and database.maxConnections is "
        allowed = (database.max_connections - 3) // pods
        yield ("DB_MAX_OPEN_CONNS",), f"{why}{database.max_connections}", str(allowed)


def load() -> Settings:
    """Reads the running stack's configuration; raises pulumi.RunError with every error at once."""

    stack = pulumi.get_stack()
    # `pulumi.Config` reads known keys only; a misspelt one is found in the whole map.
    everything = {**pulumi_config.get_config_env(), **pulumi_config.CONFIG.get()}
    # Pulumi calls a whole section secret when one of its values is. Only the file tells them apart.
    file = Path(f"Pulumi.{stack}.yaml")
    written = yaml.safe_load(file.read_bytes()).get("config") if file.exists() else None
    try:
        settings = parse(stack, everything, written=written)
    except SettingsError as error:
        problem = str(error)
    else:
        for doubt in variables.doubts(settings.environment):
            pulumi.log.warn(str(explain(doubt, fields(Settings), stack)).strip())
        return settings
    # Outside the except block: no chain of causes that could be printed with its values.
    raise pulumi.RunError(problem)


def parse(
    stack: str, config: Mapping[str, object], *, written: Mapping[str, object] | None = None
) -> Settings:
    """The settings, or a `SettingsError` with every problem.

    `config` maps keys (`honeydue:` may be left out) to text as Pulumi hands it over, objects as
    JSON, or to plain objects. `written`: the same as the file has it, with encrypted secrets.
    """
    given = {
        _short(key): _from_json(value) for key, value in config.items() if key[:7] != "pulumi:"
    }
    # So that each missing line of a section is named, and not the section alone.
    sections = ("operator", "cluster", "dns", "database", "registry", "app", "secrets")
    for name in (*sections, "environment"):
        given[name] = {} if given.get(name) is None else given[name]
    given["docker:registryAuth"] = given.get("docker:registryAuth") or [{}]
    given["pulumi:stack"] = stack
    _name_after(stack, given)
    errors: dict[Place, Error] = {}  # the first one of each place
    try:
        settings = Settings.model_validate(given, by_alias=True, by_name=False)
    except ValidationError as error:
        for each in error.errors(include_url=False, include_input=False):
            cause, right = (
                each["msg"].removeprefix("Value error, "),
                each.get("ctx", {}).get("value"),
            )
            errors.setdefault(each["loc"], (each["loc"], cause, right or ""))
    known = fields(Settings)
    for wrong in wrongly_encrypted(written or {}):
        errors.setdefault(wrong[0], wrong)
    if errors:
        raise SettingsError(stack, [explain(error, known, stack) for error in errors.values()])
    return settings


def _name_after(stack: str, given: dict[str, Any]) -> None:
    """Adds the names that follow from the stack's, where the settings have none."""
    cluster, dns = given["cluster"], given["dns"]
    if isinstance(cluster, dict):
        name = cluster.get("name") or stacks.cluster(stack)
        nodes = [{"name": f"{name}-{number}"} for number in (1, 2, 3)]
        given["cluster"] = {"nodes": nodes, **cluster, "name": name}
    if isinstance(dns, dict):
        given["dns"] = {**stacks.hosts(stack, str(dns.get("zone"))), **dns}


def wrongly_encrypted(written: Mapping[str, object]) -> Iterator[Error]:
    """Secrets that anybody can read in the settings file, and encrypted plain variables."""
    secrets = {place for place, field in fields(Settings).items() if is_secret(field)}
    for place, value in _values({_short(key): each for key, each in written.items()}):
        names = tuple(part for part in place if isinstance(part, str))
        encrypted = isinstance(value, dict)
        if value and not encrypted and (names in secrets or place[0] == "secrets"):
            yield place, "is not encrypted; if it was ever committed, revoke it", ""
        elif encrypted and place[0] == "environment":
            yield (
                place,
                "is encrypted, but pods get it in clear; secrets belong into honeydue:secrets",
                "",
            )


def _values(given: object, place: Place = ()) -> Iterator[tuple[Place, object]]:
    """Each single value with its place. An encrypted one is `{"secure": "v1:…"}`."""
    if isinstance(given, list) or (isinstance(given, dict) and "secure" not in given):
        for key, each in given.items() if isinstance(given, dict) else enumerate(given):
            yield from _values(each, (*place, key))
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
