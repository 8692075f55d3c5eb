"""Works out what the preset of version 3.6 added to a stack, which its file must now state.

This is needed only for the upgrade from that version.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from typing import Any, Final

from honeydue.config import stacks
from honeydue.config.changes import ENVIRONMENT, SECRETS, Config, value
from honeydue.config.loading.messages import remove_command, set_command
from honeydue.config.models import services
from honeydue.config.models.base import Place, as_text
from honeydue.config.models.services import ALL, Service, Services
from honeydue.errors import NEXT_LINE

PRESET: Final = "honeydue:preset"
Additions = dict[Place, str]


def fix(stack: str, config: Config, declared: Services) -> str:
    """Return the commands that replace the preset."""
    lines = [
        "run these commands, which state what it added. Without `egress`, mail would stop",
        *commands(stack, additions(stack, config, declared)),
        remove_command(stack, ("preset",)),
        "It also opened port 2197, which only some APNs clients use instead of 443",
    ]
    return NEXT_LINE.join(lines)


def commands(stack: str, added: Additions) -> list[str]:
    return [set_command(stack, place, shlex.quote(text)) for place, text in added.items()]


def additions(stack: str, config: Config, declared: Services) -> Additions:
    """Return the settings that give each pod the variables and ports that it had."""
    if not _applies(config, declared):
        return {}
    given = _plain_variables(config)
    variables = _defaults(stack, config, declared) | given
    public = build_arguments(stack, config, declared)
    added: Additions = {
        ("environment", name): variables[name]
        for name in variables
        if name not in given and name not in public
        if not value(config, f"{SECRETS}.{name}")  # The pods got the secret instead.
    }
    for service in declared.values():
        for place, text in _of_a_service(service, variables, public):
            added["services", service.name, *place] = text
    return added


def build_arguments(stack: str, config: Config, declared: Services) -> dict[str, str]:
    """Return the variables that version 3.6 also passed to every build of the application."""
    variables = _defaults(stack, config, declared) if _applies(config, declared) else {}
    variables |= _plain_variables(config)
    return {name: text for name, text in variables.items() if name.startswith("NEXT_PUBLIC_")}


def _applies(config: Config, declared: Services) -> bool:
    return bool(value(config, PRESET) and _with_stage("api", declared))


def _plain_variables(config: Config) -> dict[str, str]:
    given: Any = config.get(ENVIRONMENT)
    if not isinstance(given, dict):
        return {}
    return {str(name): str(as_text(text)) for name, text in given.items() if text is not None}


def _defaults(stack: str, config: Config, declared: Services) -> dict[str, str]:
    defaults = {
        "DEBUG": "false",
        "DB_PORT": "5432",
        "POSTGRES_DB": stacks.cluster(stack).replace("-", "_"),
        "DB_SSLMODE": "verify-full",
        "DB_MAX_OPEN_CONNS": str(_connections_per_pod(config, declared)),
        "EMAIL_PORT": "587",
        "EMAIL_USE_TLS": "true",
        "DEFAULT_FROM_EMAIL": f"honeyDue <noreply@{value(config, 'honeydue:dns.zone')}>",
        "APNS_USE_SANDBOX": "false",
    }
    if api := services.hosts(_with_stage("api", declared)):
        origins = [*services.hosts(_with_stage("admin", declared)), *api[1:]] or api
        defaults |= {
            "ALLOWED_HOSTS": ",".join(api),
            "CORS_ALLOWED_ORIGINS": ",".join(f"https://{host}" for host in dict.fromkeys(origins)),
            "BASE_URL": f"https://{api[0]}",
            "NEXT_PUBLIC_API_URL": f"https://{api[0]}",
        }
    return defaults


def _connections_per_pod(config: Config, declared: Services) -> int:
    """During a rollout, old and new pods run together. PostgreSQL reserves three connections."""
    limit = value(config, "honeydue:database.maxConnections")
    pods = [pod for pod in services.with_pre_deploy_jobs(declared) if pod.secrets == ALL]
    twice = [pod for pod in pods if pod.name in declared and not (pod.singleton or pod.schedule)]
    count = sum(pod.replicas for pod in (*pods, *twice)) or 1
    available = (limit if isinstance(limit, int) else 100) - 3
    return min(max(available // count, 1), 13)


def _of_a_service(
    service: Service, variables: dict[str, str], public: dict[str, str]
) -> Iterator[tuple[Place, str]]:
    is_backend = _stage(service) in ("api", "worker")
    if is_backend and service.secrets != ALL:  # Only that now passes the shared variables.
        yield ("secrets",), ALL
    if is_backend or service.secrets == ALL:
        port = (variables | service.environment)["EMAIL_PORT"]
        if port not in map(str, service.egress):
            yield ("egress", len(service.egress)), port
    if is_backend:
        return
    is_admin = _stage(service) == "admin"
    has_pages = service.repository == "" and (is_admin or service.hosts)
    for name, text in public.items():
        if has_pages and service.build and name not in service.build.args:
            yield ("build", "args", name), text
        if (has_pages or service.secrets == ALL) and name not in service.environment:
            yield ("environment", name), text


def _with_stage(stage: str, declared: Services) -> list[Service]:
    return [service for service in declared.values() if _stage(service) == stage]


def _stage(service: Service) -> str | None:
    """Return the stage of honeyDue's Dockerfile that the service is built from, if any."""
    return service.build.target if service.build and not service.repository else None
