"""The honeyDue preset: built-in defaults and formats of the honeyDue application's variables.

`ENVIRONMENT` describes `honeydue:environment`, and `SECRETS` describes `honeydue:secrets`. Other
variables are passed through unchanged. Only this module and loading/preset_checks.py are specific
to the application.
"""

# ruff: noqa: E501 - one line per variable

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final, Literal

from honeydue.config.models import services, validators
from honeydue.config.models.base import as_text
from honeydue.config.models.database import DatabaseSettings
from honeydue.config.models.services import ALL, Service, Services
from honeydue.config.models.validators import Check, matching, number, one_of
from honeydue.config.models.variables import build_arguments, fingerprint

Target = Literal["api", "worker", "admin"]
TARGETS: Final[tuple[Target, ...]] = ("api", "worker", "admin")
"""The stages of honeyDue's Dockerfile."""
_BOTH: Final[tuple[Target, ...]] = ("api", "worker")
CONNECTIONS: Final = "DB_MAX_OPEN_CONNS"
DEFAULT_CONNECTIONS: Final = 13
APNS_PORT: Final = 2197  # Apple's alternative port for push notifications
APNS_KEY: Final = "APNS_AUTH_KEY"
APNS_PATH: Final = "APNS_AUTH_KEY_PATH"
B2: Final = frozenset({"B2_BUCKET_NAME", "B2_ENDPOINT", "B2_KEY_ID", "B2_APP_KEY"})  # all or none
DATABASE: Final = {
    "host": ("environment", "DB_HOST"),
    "port": ("environment", "DB_PORT"),
    "name": ("environment", "POSTGRES_DB"),
    "user": ("environment", "POSTGRES_USER"),
    "password": ("secrets", "POSTGRES_PASSWORD"),
    "sslMode": ("environment", "DB_SSLMODE"),
}
"""The section and variable that hold each database connection parameter."""
OF_ONE_STACK: Final = (
    *("POSTGRES_DB", "POSTGRES_USER", "POSTGRES_PASSWORD", "SECRET_KEY"),
    *("B2_BUCKET_NAME", "B2_ENDPOINT", "B2_KEY_ID", "B2_APP_KEY"),
    *("ALLOWED_HOSTS", "CORS_ALLOWED_ORIGINS", "BASE_URL", "NEXT_PUBLIC_API_URL"),
)
"""Variables that point to production's data or hosts, and are not copied to a staging stack."""
UNCONFIRMED: Final = (
    *("ALLOWED_HOSTS", "CORS_ALLOWED_ORIGINS", "BASE_URL", "NEXT_PUBLIC_API_URL"),
    *("DB_PORT", "POSTGRES_DB", "POSTGRES_USER", "DB_SSLMODE"),
    *(CONNECTIONS, "DB_MAX_IDLE_CONNS", "DB_MAX_LIFETIME"),
    *("EMAIL_HOST", "EMAIL_PORT", "EMAIL_USE_TLS", "EMAIL_HOST_USER", "DEFAULT_FROM_EMAIL"),
    *("APNS_KEY_ID", "APNS_AUTH_KEY_ID", APNS_PATH, "APNS_TEAM_ID", "APNS_USE_SANDBOX"),
    *(*B2, "B2_REGION"),
)
"""Names that are conventional, but that we have not seen honeyDue read."""
_ALWAYS_CHECKED: Final = ("DB_HOST", "NEXT_PUBLIC_API_URL")
"""These are validated even if imported: the old cluster is on a different network, and its admin
panel did not read this URL at runtime."""
_ONCE_LISTED: Final = (
    r"FCM_PROJECT_ID|FEATURE_(PUSH|EMAIL|WEBHOOKS|ONBOARDING_EMAILS|PDF_REPORTS|WORKER)_ENABLED"
)
"""Version 3.5 gave these to api and worker even without `secrets: all`, so existing pods have them."""


@dataclass(frozen=True)
class Variable:
    """A variable or secret that honeyDue reads. `targets` lists the images that read it."""

    name: str
    check: Check
    default: str = ""
    """The value if the variable is unset. `complete` fills in placeholders such as {api}."""
    example: str = ""
    meaning: str = ""
    targets: tuple[Target, ...] = _BOTH
    required: bool = True
    source: str = ""
    """A shell snippet, such as `< key.p8`, that feeds this secret to `pulumi config set`.

    Error messages include it in the command that they suggest.
    """


_boolean = one_of("true", "false")
_hour = number(0, 23)
_port = number(1, 65535)
_name = matching(r"[A-Za-z_][A-Za-z0-9_-]{0,62}", "letters, digits, - and _")
_bundle_id = matching(
    r"[A-Za-z0-9-]+(\.[A-Za-z0-9-]+)+", "a bundle identifier, such as com.example.app"
)
_apple_id = matching(r"[A-Z0-9]{10}", "ten capital letters and digits")


def _optional(
    name: str, check: Check, example: str = "", targets: tuple[Target, ...] = _BOTH, *, meaning: str
) -> Variable:
    """Declare a variable for which the application has its own default."""
    return Variable(name, check, example=example, meaning=meaning, targets=targets, required=False)


# fmt: off
ENVIRONMENT: Final = (
    # Web
    Variable("DEBUG", _boolean, "false", meaning="whether the application runs in debug mode"),
    Variable("ALLOWED_HOSTS", validators.plain, "{hosts}", meaning="the hostnames that the API accepts", targets=("api",)),
    Variable("CORS_ALLOWED_ORIGINS", validators.plain, "{origins}", meaning="the origins whose scripts may call the API", targets=("api",)),
    Variable("BASE_URL", validators.https_url, "https://{api}", meaning="the base URL of links in emails"),
    Variable("NEXT_PUBLIC_API_URL", validators.https_url, "https://{api}", meaning="the API URL that the admin panel uses", targets=("admin",)),
    # PostgreSQL, which runs outside of the cluster
    Variable("DB_HOST", validators.host_or_public_address, example="pg1.provider.net", meaning="the database server"),
    Variable("DB_PORT", _port, "5432", meaning="the port of the database server"),
    Variable("POSTGRES_DB", _name, "{database}", example="honeyDue", meaning="the name of the database, with its capital letters"),
    Variable("POSTGRES_USER", _name, example="honeydue_app", meaning="the application's database user"),
    Variable("DB_SSLMODE", one_of("disable", "allow", "prefer", "require", "verify-ca", "verify-full"), "verify-full", meaning="the TLS mode of the database connection"),
    Variable(CONNECTIONS, number(1, 100_000), "{connections}", meaning="the maximum number of database connections per pod"),
    _optional("DB_MAX_IDLE_CONNS", number(0, 100_000), "10", meaning="the maximum number of idle database connections per pod"),
    _optional("DB_MAX_LIFETIME", validators.plain, "600s", meaning="the maximum lifetime of a database connection"),
    # Mail
    Variable("EMAIL_HOST", validators.host, example="smtp.provider.net", meaning="the mail server"),
    Variable("EMAIL_PORT", _port, "587", meaning="the SMTP port of the mail server"),
    Variable("EMAIL_USE_TLS", _boolean, "true", meaning="whether the SMTP connection uses TLS"),
    Variable("EMAIL_HOST_USER", matching(r"[^\s<>]+", "one word"), example="noreply@myhoneydue.com", meaning="the SMTP user name"),
    Variable("DEFAULT_FROM_EMAIL", validators.mail_address, "honeyDue <noreply@{zone}>", meaning="the sender address of emails"),
    # Apple push notifications; the key itself is the secret APNS_AUTH_KEY
    Variable("APNS_KEY_ID", _apple_id, example="AB12CD34EF", meaning="the ten characters in the name of Apple's .p8 file"),
    Variable("APNS_TEAM_ID", _apple_id, example="AB12CD34EF", meaning="your team ID at developer.apple.com, under Membership"),
    Variable("APNS_TOPIC", _bundle_id, example="com.myhoneydue.app", meaning="the app's bundle identifier"),
    Variable("APNS_USE_SANDBOX", _boolean, "false", meaning="whether push notifications use Apple's sandbox"),
    # Uploads to Backblaze B2, with the secrets B2_KEY_ID and B2_APP_KEY
    _optional("B2_BUCKET_NAME", validators.bucket, meaning="the Backblaze B2 bucket for uploads"),
    _optional("B2_ENDPOINT", validators.host, "s3.us-west-004.backblazeb2.com", meaning="the S3 endpoint of the upload bucket"),
    _optional("B2_REGION", validators.plain, "us-west-004", meaning="the region of the upload bucket"),
    # Notification schedule
    *(_optional(f"{task}_HOUR", _hour, hour, ("worker",), meaning="the hour (UTC) at which the worker sends this notification") for task, hour in (("TASK_REMINDER", "14"), ("OVERDUE_REMINDER", "15"), ("DAILY_DIGEST", "3"))),
)

OF_THE_STACK_FILE: Final = (
    Variable("APNS_AUTH_KEY_ID", _apple_id, example="AB12CD34EF", meaning="the other possible name of APNS_KEY_ID"),
    Variable(APNS_PATH, validators.plain, meaning="where `files` mounts the secret APNS_AUTH_KEY"),
    Variable("APPLE_CLIENT_ID", _bundle_id, example="com.myhoneydue.app", meaning="the app's bundle identifier, without which Sign in with Apple rejects everybody"),
)
"""Variables that the shipped stack file sets. They pass through like unknown ones, and only `ops init`
checks them, so that an older stack stays valid and keeps its pods."""
PLAIN: Final = (*ENVIRONMENT, *OF_THE_STACK_FILE)

SECRETS: Final = (
    Variable("SECRET_KEY", validators.random_secret, meaning="the key that signs sessions and tokens", source="openssl rand -base64 48 |"),
    Variable("POSTGRES_PASSWORD", validators.password, meaning="the password of POSTGRES_USER"),
    Variable("EMAIL_HOST_PASSWORD", validators.secret, meaning="the password of EMAIL_HOST_USER"),
    Variable(APNS_KEY, validators.pem("PRIVATE KEY"), meaning="the .p8 file from Apple", source="< AuthKey_….p8"),
    _optional("FCM_SERVER_KEY", validators.secret, meaning="the Firebase Cloud Messaging server key"),
    _optional("B2_KEY_ID", validators.secret, meaning="the key ID for the upload bucket"),
    _optional("B2_APP_KEY", validators.secret, meaning="the application key for the upload bucket"),
)
# fmt: on

# Applying the preset to services


def with_stages(declared: Services) -> dict[str, Service]:
    """Return the services, with `stage` set on those that run the honeyDue application.

    `stage` is the service's Dockerfile target: `api`, `worker` or `admin`. If no service builds
    `api`, the application is not honeyDue, and the services are returned unchanged.
    """
    stages = {
        name: service.build.target
        for name, service in declared.items()
        if service.build and not service.repository
    }
    staged = dict(declared)
    if "api" in stages.values():
        for name, stage in stages.items():
            if stage in TARGETS:
                staged[name] = declared[name].model_copy(update={"stage": stage})
    return staged


def has_pages(service: Service) -> bool:
    """Return True for the admin panel, the only honeyDue service that serves web pages."""
    return service.stage == "admin"


def database_setting(part: str, declared: Services) -> tuple[str, str]:
    """Return the config path of the database connection parameter `part`, such as "host"."""
    return DATABASE[part] if is_honeydue(declared) else ("database", part)


def database_users(declared: Services) -> list[str]:
    """Return the services that get the database's password."""

    def has_honeydues(service: Service) -> bool:
        return service.secrets == ALL or DATABASE["password"][1] in service.pod_secrets

    return [
        name
        for name, service in declared.items()
        if service.database or (is_honeydue(declared) and has_honeydues(service))
    ]


def egress(service: Service, values: Mapping[str, str]) -> set[int]:
    """Return the database, SMTP and Apple push ports that the service is configured to use."""
    configured = [values.get(name, "") for name in ("DB_PORT", "EMAIL_PORT")]
    ports = {int(port) for port in configured if port.isdecimal()}
    if service.secrets == ALL:
        ports.add(APNS_PORT)
    return ports


def is_honeydue(declared: Services) -> bool:
    return any(service.stage for service in declared.values())


def hosts_of(target: Target, declared: Services) -> list[str]:
    return services.hosts(service for service in declared.values() if service.stage == target)


def complete(given: Mapping[str, object], declared: Services, **names: str) -> dict[str, object]:
    """Return the environment variables in `given`, plus honeyDue's defaults for unset ones.

    Defaults are added only if the stack runs the honeyDue application. They are templates, and
    `names` fills in their {zone}, {database} and {connections}. A default that cannot be filled in
    is omitted.
    """
    values = {name: as_text(value) for name, value in given.items() if value is not None}
    if not is_honeydue(declared):
        return values
    if api := hosts_of("api", declared):
        origins = dict.fromkeys([*hosts_of("admin", declared), *api[1:]] or api)
        names |= {"api": api[0], "hosts": ",".join(api)}
        names["origins"] = ",".join(f"https://{host}" for host in origins)
    defaults: dict[str, object] = {
        variable.name: variable.default.format_map(names)
        for variable in ENVIRONMENT
        if variable.default and names.keys() >= set(re.findall(r"\{(\w+)\}", variable.default))
    }
    return defaults | values


def shared_with(service: Service, environment: Mapping[str, str]) -> dict[str, str]:
    """Return the variables of `honeydue:environment` that go into a service's ConfigMap.

    A honeyDue service gets only those that it reads, so that unrelated changes do not restart it.
    """
    target = service.stage
    if not target:
        return dict(environment) if service.secrets == ALL else {}
    readers = {variable.name: variable.targets for variable in ENVIRONMENT}
    readers |= {name: _BOTH for name in environment if re.fullmatch(_ONCE_LISTED, name)}
    readers |= dict.fromkeys(build_arguments(environment), ("admin",))
    return {
        name: value
        for name, value in environment.items()
        if target in readers.get(name, ())
        or (service.secrets == ALL and (name not in readers or target == "admin"))
    }


def exemptions(imported: Mapping[str, str], absent: Iterable[str]) -> str:
    """Return the value of `honeydue:inherited`, given what the application runs with and without."""
    pairs = [*imported.items(), *((name, None) for name in sorted(absent))]
    return " ".join(fingerprint(*pair) for pair in pairs if pair[0] not in _ALWAYS_CHECKED)


def connections_per_pod(database: DatabaseSettings, declared: Services) -> int:
    """Return how many database connections each pod may open within the server's limit.

    PostgreSQL reserves three connections for superusers.
    """
    pods = [pod for pod in services.with_pre_deploy_jobs(declared) if pod.secrets == ALL]
    # During a rolling update, all new pods may run while the old ones are still terminating.
    twice = [pod for pod in pods if pod.name in declared and not (pod.singleton or pod.schedule)]
    count = sum(pod.replicas for pod in (*pods, *twice)) or 1
    return max((database.max_connections - 3) // count, 1)
