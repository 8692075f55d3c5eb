"""The application's variables: who reads each, what it may be, and its usual value.

`ENVIRONMENT` is checked against the setting `honeydue:environment`, and becomes ConfigMaps.
`SECRETS` is checked against `honeydue:secrets`, and becomes a Secret. A variable that is in neither
table is passed on to api and worker as it is.
"""

# ruff: noqa: E501 - one line a variable

from __future__ import annotations

import difflib
import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from typing import Final, Literal

from honeydue.config import validators
from honeydue.config.hashing import content_hash
from honeydue.config.validators import Check, matching, number, one_of

Service = Literal["api", "worker", "admin"]
_BOTH: Final[tuple[Service, ...]] = ("api", "worker")


@dataclass(frozen=True)
class Variable:
    name: str
    check: Check
    default: str = ""
    """Its value when the settings do not have it; {api} and the like are the names of `dns`."""
    example: str = ""
    meaning: str = ""
    services: tuple[Service, ...] = _BOTH
    required: bool = True
    source: str = ""
    """The shell's words that supply a secret's value."""


_switch = one_of("true", "false")
_hour = number(0, 23)
_port = number(1, 65535)
_name = matching(r"[A-Za-z_][A-Za-z0-9_-]{0,62}", "letters, digits, - and _")
_apple_id = matching(r"[A-Z0-9]{10}", "ten capital letters and digits")


def _optional(
    name: str, check: Check, example: str = "", services: tuple[Service, ...] = _BOTH
) -> Variable:
    """A variable for which the application has its own default."""
    return Variable(name, check, example=example, services=services, required=False)


# fmt: off
ENVIRONMENT: Final = (
    # Web
    Variable("DEBUG", one_of("false"), "false", meaning="debug pages show settings to visitors"),
    Variable("ALLOWED_HOSTS", validators.hosts, "{api},{landing}", meaning="the hosts that the API answers for", services=("api",)),
    Variable("CORS_ALLOWED_ORIGINS", validators.https_origins, "https://{admin},https://{landing}", meaning="the origins whose scripts may call the API", services=("api",)),
    Variable("BASE_URL", validators.https_url, "https://{api}", meaning="the beginning of links in mails"),
    Variable("NEXT_PUBLIC_API_URL", validators.https_url, "https://{api}", meaning="where the admin panel finds the API", services=("admin",)),
    _optional("TIMEZONE", matching(r"UTC|[A-Z][A-Za-z]+(/[A-Z][A-Za-z_-]+){1,2}", "an IANA time zone"), "UTC"),
    # PostgreSQL, which runs outside of the cluster
    Variable("DB_HOST", validators.host_or_public_address, example="pg1.provider.net", meaning="the database server"),
    Variable("DB_PORT", _port, "5432"),
    Variable("POSTGRES_DB", _name, "{database}"),
    Variable("POSTGRES_USER", _name, example="honeydue_app", meaning="the application's own user"),
    Variable("DB_SSLMODE", one_of("require", "verify-ca", "verify-full"), "verify-full"),
    Variable("DB_MAX_OPEN_CONNS", number(1, 1000), "13", meaning="of each pod; seven pods share database.maxConnections during a rollout"),
    _optional("DB_MAX_IDLE_CONNS", number(0, 1000), "10"),
    _optional("DB_MAX_LIFETIME", matching(r"[1-9][0-9]{0,5}[smh]", "a Go duration, such as 600s"), "600s"),
    # Mail
    Variable("EMAIL_HOST", validators.host, example="smtp.provider.net", meaning="the mail server"),
    Variable("EMAIL_PORT", _port, "587"),
    Variable("EMAIL_USE_TLS", one_of("true"), "true"),
    Variable("EMAIL_HOST_USER", matching(r"[^\s<>]+", "one word"), example="noreply@myhoneydue.com", meaning="the login at the mail server"),
    Variable("DEFAULT_FROM_EMAIL", validators.mail_address, "honeyDue <noreply@{zone}>"),
    # Push messages of Apple; the key itself is the secret APNS_AUTH_KEY
    Variable("APNS_KEY_ID", _apple_id, example="AB12CD34EF", meaning="the ten characters in the name of Apple's .p8 file"),
    Variable("APNS_TEAM_ID", _apple_id, example="AB12CD34EF", meaning="your team at developer.apple.com, under Membership"),
    Variable("APNS_TOPIC", matching(r"[A-Za-z0-9-]+(\.[A-Za-z0-9-]+)+", "a bundle identifier, such as com.example.app"), example="com.myhoneydue.app", meaning="the app's bundle identifier"),
    Variable("APNS_USE_SANDBOX", _switch, "false"),
    # Push messages of Google, with the secret FCM_SERVER_KEY
    _optional("FCM_PROJECT_ID", matching(r"[a-z][a-z0-9-]{4,28}[a-z0-9]", "a Google Cloud project id")),
    # Uploads to Backblaze B2, with the secrets B2_KEY_ID and B2_APP_KEY
    _optional("B2_BUCKET_NAME", validators.bucket),
    _optional("B2_ENDPOINT", validators.host, "s3.us-west-004.backblazeb2.com"),
    _optional("B2_REGION", matching(r"[a-z]+-[a-z]+-[0-9]{3}", "a B2 region, such as us-west-004"), "us-west-004"),
    # When the worker sends, as an hour of the day in UTC
    *(_optional(f"{task}_HOUR", _hour, hour, ("worker",)) for task, hour in (("TASK_REMINDER", "14"), ("OVERDUE_REMINDER", "15"), ("DAILY_DIGEST", "3"))),
    *(_optional(f"FEATURE_{name}_ENABLED", _switch, "true") for name in ("PUSH", "EMAIL", "WEBHOOKS", "ONBOARDING_EMAILS", "PDF_REPORTS", "WORKER")),
)

SECRETS: Final = (
    Variable("SECRET_KEY", validators.random_secret, meaning="signs sessions and tokens", source="openssl rand -base64 48 |"),
    Variable("POSTGRES_PASSWORD", validators.password, meaning="the password of POSTGRES_USER"),
    Variable("EMAIL_HOST_PASSWORD", validators.secret, meaning="the password of EMAIL_HOST_USER"),
    Variable("APNS_AUTH_KEY", validators.pem("PRIVATE KEY"), meaning="the .p8 file from Apple", source="< AuthKey_….p8"),
    *(_optional(name, validators.secret) for name in ("FCM_SERVER_KEY", "B2_KEY_ID", "B2_APP_KEY")),
)
# fmt: on

# Some variables work only together.
_GROUPS: Final = (
    {"B2_BUCKET_NAME", "B2_ENDPOINT", "B2_KEY_ID", "B2_APP_KEY"},
    {"FCM_PROJECT_ID", "FCM_SERVER_KEY"},
)
MADE_BY_THE_PROGRAM: Final = ("REDIS_URL", "REDIS_PASSWORD", "REDIS_DB", "PORT", "PGSSLROOTCERT")
PUBLIC: Final = "NEXT_PUBLIC_"
"""Next.js compiles variables that begin with this into the panel, where everybody can read them."""

Place = tuple[str | int, ...]  # in the settings: ("operator", "apiCidrs", 0)
Error = tuple[Place, str, str]  # the place, the cause, and the right value or ""
REMOVE: Final = "remove it"
"""Used in place of the right value when the fix is to remove the setting."""


def complete(given: Mapping[str, object], **names: str) -> dict[str, object]:
    """`given`, and the default of each variable that it lacks. `names` fill in the defaults; one
    whose name is not known is left out."""
    usual: dict[str, object] = {
        variable.name: variable.default.format_map(names)
        for variable in ENVIRONMENT
        if variable.default and names.keys() >= {*re.findall(r"\{(\w+)\}", variable.default)}
    }
    return usual | {name: _text(value) for name, value in given.items() if value is not None}


def build_arguments(environment: Mapping[str, object]) -> dict[str, str]:
    return {name: str(value) for name, value in environment.items() if name.startswith(PUBLIC)}


def fingerprint(name: object, value: object) -> str:
    """Stands for a variable with this value in honeydue:inherited. None: it was not set."""
    return content_hash({"variable": ascii((name, value))})


def _text(value: object) -> object:
    """`pulumi config set --path` makes a number of 587, and a truth value of `true`."""
    if isinstance(value, bool):
        return str(value).lower()
    return str(value) if isinstance(value, int) else value


def environment_errors(values: Mapping[str, object]) -> Iterator[Error]:
    """The errors of single variables in `honeydue:environment`."""
    return _errors(ENVIRONMENT, values, {secret.name for secret in SECRETS}, "honeydue:secrets")


def secret_errors(values: Mapping[str, object]) -> Iterator[Error]:
    """The errors of single variables in `honeydue:secrets`."""
    return _errors(SECRETS, values, {each.name for each in ENVIRONMENT}, "honeydue:environment")


def _errors(
    variables: Collection[Variable],
    values: Mapping[str, object],
    elsewhere: Collection[str],
    other_setting: str,
) -> Iterator[Error]:
    checks_by_name = {variable.name: variable.check for variable in variables}
    for name, value in ((str(name), value) for name, value in values.items()):
        if name in elsewhere:
            yield (name,), f"belongs into {other_setting}", REMOVE
            continue
        if name not in checks_by_name and (cause := _wrong_name(name, checks_by_name)):
            yield (name,), cause, REMOVE
            continue
        try:
            if not isinstance(value, str):
                raise ValueError("must be text, in quotes")
            checks_by_name.get(name, validators.text_or_json)(value)
        except ValueError as error:
            yield (name,), str(error), ""
    for variable in variables:
        if variable.required and not variable.default and variable.name not in values:
            yield (variable.name,), f"is missing: {variable.meaning}", ""


def _wrong_name(name: str, known: Collection[str]) -> str:
    """The application may have variables that are in no table. A misspelt name is refused."""
    if not re.fullmatch(r"[A-Z][A-Z0-9_]{0,63}", name):
        return "is no name of a variable: capital letters, digits and _"
    if name in MADE_BY_THE_PROGRAM:
        return "is set by this program"
    close = difflib.get_close_matches(name, known, n=1, cutoff=0.85)
    return f"is unknown; is it {close[0]}?" if close else ""


def mismatches(environment: Mapping[str, str], secrets: Mapping[str, object]) -> Iterator[Error]:
    """Variables that do not fit to one another. Places begin with the name of the setting."""
    most, idle = (int(environment.get(f"DB_MAX_{kind}_CONNS") or 0) for kind in ("OPEN", "IDLE"))
    if most and idle > most:
        yield ("environment", "DB_MAX_IDLE_CONNS"), "is more than DB_MAX_OPEN_CONNS", str(most)
    given = {name for name, value in {**environment, **secrets}.items() if value}
    for group in _GROUPS:
        for name in group - given if group & given else ():
            setting = "secrets" if name in {secret.name for secret in SECRETS} else "environment"
            yield (
                (setting, name),
                f"is missing, and needed by {', '.join(sorted(group & given))}",
                "",
            )
    user, password = environment.get("POSTGRES_USER"), secrets.get("POSTGRES_PASSWORD")
    if user and user.lower() in str(password).lower():
        yield ("secrets", "POSTGRES_PASSWORD"), "contains POSTGRES_USER", ""
    seen: set[object] = set()
    for name, value in secrets.items():
        if value in seen:
            yield ("secrets", name), "is the same as another secret", ""
        seen.add(value)


def doubts(environment: Mapping[str, str]) -> Iterator[Error]:
    """Values that are allowed and usually wrong: warnings."""
    if environment["DB_SSLMODE"] == "require":
        why = (
            "lets others in between read all data, because nothing checks the server's certificate"
        )
        yield ("environment", "DB_SSLMODE"), why, "verify-full"
    if environment["EMAIL_PORT"] in ("25", "465"):
        why = "is blocked by Hetzner until you ask for it, so no mail leaves"
        yield ("environment", "EMAIL_PORT"), why, "587"


def environment_of(service: str, environment: Mapping[str, str]) -> dict[str, str]:
    """The variables that `service` reads: the content of its ConfigMap."""
    readers = {variable.name: variable.services for variable in ENVIRONMENT}
    readers |= dict.fromkeys(build_arguments(environment), ("admin",))
    return {
        name: value for name, value in environment.items() if service in readers.get(name, _BOTH)
    }
