"""The `middlewares` of the rows: which requests pass through which.

Traefik's own schema and Traefik itself judge their options (application/traefik_middlewares.py).
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Final

from honeydue.config import services
from honeydue.config.base import Advice, Error
from honeydue.config.services import Middleware, Route, Service, Services

CORRECT_IT: Final = Advice(
    "correct it in Pulumi.{stack}.yaml (docs/book/05-traefik.md#middlewares)"
)
NO_OP: Final = Middleware.model_validate({"headers": {"customRequestHeaders": {"X-No-Op": ""}}})
"""A Traefik that starts may know the routes before the middlewares, and skips a route that names
one. Its requests would then take the open route to `/`, unless that names one too."""
PASSWORDS: Final = ("basicAuth", "digestAuth")
_USERS: Final = {
    "basicAuth": (r"[^:]+:(\$\w+\$|\{SHA\})[^:]+", "htpasswd -nB USER |"),
    "digestAuth": (r"[^:]+:[^:]*:[0-9a-f]{32}", "< FILE_OF_HTDIGEST"),
}
"""Kind → a line of its list of users, and what makes one."""


def chains(table: Services) -> dict[Route, list[Middleware]]:
    """Each route with its middlewares, in their order. One with a `path` adds a route."""
    routes = services.routes(table.values())
    for service in table.values():
        routes += [route for entry in service.middlewares for route in _own(entry, service, table)]
    applied = {route: passed_by(route, table) for route in routes}
    guarded = {(route.host, route.service_name) for route in applied if applied[route]}
    return {
        route: chain or ([NO_OP] if (route.host, route.service_name) in guarded else [])
        for route, chain in applied.items()
    }


def passed_by(route: Route, table: Services) -> list[Middleware]:
    """Return the middlewares that a request for this host and path passes."""
    return [entry for entry in table[route.service_name].middlewares if _applies(entry, route)]


def _own(middleware: Middleware, service: Service, table: Services) -> list[Route]:
    """The routes to its path, on each host where its row answers that path."""
    return [
        route
        for host in services.hosts([service])
        if _applies(middleware, route := Route(host, middleware.path, service.name))
        and services.service_for(table, host, middleware.path) == service.name
    ]


def _applies(middleware: Middleware, route: Route) -> bool:
    return middleware.host in (None, route.host) and services.is_under(route.path, middleware.path)


def errors(service: Service, table: Services) -> Iterator[Error]:
    """A middleware that no request passes would protect nothing, and nobody would notice."""
    for index, entry in enumerate(service.middlewares):
        place = ("middlewares", index)
        if not re.fullmatch("[A-Za-z]{1,30}", entry.kind):
            yield place, "names no middleware of Traefik's", CORRECT_IT
        elif entry.kind in _USERS and not entry.secret:
            fix = Advice(f"write {entry.kind}: {{ secret: NAME }}, with a name in honeydue:secrets")
            yield place, "must name its list of users as a secret", fix
        elif entry.callee and entry.callee not in table:
            yield place, f"names {entry.callee}, and there is no such row", CORRECT_IT
        elif entry.callee and not table[entry.callee].port:
            yield place, f"names {entry.callee}, which has no port", Advice("give that row a port")
        elif not _gets_requests(entry, service, table):
            hosts = ", ".join(service.hosts) or "none"
            yield place, f"would get no request. The hosts of this row: {hosts}", CORRECT_IT


def _gets_requests(middleware: Middleware, service: Service, table: Services) -> bool:
    routes = [*_own(middleware, service, table), *service.routes]
    return any(_applies(middleware, route) for route in routes)


def user_errors(service: Service, secrets: Mapping[str, object]) -> Iterator[Error]:
    """Traefik takes a password in clear, and then lets nobody in. Places begin with the secret."""
    for entry in service.middlewares:
        if entry.secret and entry.secret in secrets:
            line, source = _USERS[entry.kind]
            lines = [*filter(None, str(secrets[entry.secret]).splitlines())]
            if not lines or not all(re.fullmatch(line, text) for text in lines):
                setting = f"honeydue:secrets.{entry.secret}"
                command = f"pulumi config set -s {{stack}} --secret --path {setting}"
                fix = f"{source} {command}" if source.endswith("|") else f"{command} {source}"
                cause = (
                    f"must have a line for each user, with a hash: {service.name} has {entry.kind}"
                )
                yield (entry.secret,), cause, Advice(fix)
