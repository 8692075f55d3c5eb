"""The `middlewares` of the rows: which requests pass through which, and what they may answer.

Traefik's own schema and Traefik itself judge their options (application/traefik_middlewares.py).
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final
from urllib.parse import urlsplit

from honeydue.config import services
from honeydue.config.base import Advice, Error
from honeydue.config.services import Middleware, Route, Service, Table

CORRECT_IT: Final = Advice(
    "correct it in Pulumi.{stack}.yaml (docs/book/05-traefik.md#middlewares)"
)
NO_OP: Final = Middleware.model_validate({"headers": {"customRequestHeaders": {"X-No-Op": ""}}})
"""A Traefik that starts may know the routes before the middlewares, and skips a route that names
one. Its requests would then take the open route to `/`, unless that names one too."""
PASSWORDS: Final = ("basicAuth", "digestAuth")
_REDIRECTS: Final = (301, 302, 303, 307, 308)
_STATUSES: Final[Mapping[str, tuple[int, ...]]] = {
    **dict.fromkeys(PASSWORDS, (401,)),
    **dict.fromkeys(("ipAllowList", "ipWhiteList"), (403,)),
    **dict.fromkeys(("rateLimit", "inFlightReq"), (429,)),
    **dict.fromkeys(("redirectRegex", "redirectScheme"), _REDIRECTS),
    "forwardAuth": (401, 403, *_REDIRECTS),
    # After these, the pod is asked for another path than its health check.
    **dict.fromkeys(("addPrefix", "stripPrefix", "stripPrefixRegex"), (404,)),
    **dict.fromkeys(("replacePath", "replacePathRegex"), (404,)),
}
_USERS: Final = {
    "basicAuth": (r"[^:]+:(\$\w+\$|\{SHA\})[^:]+", "htpasswd -nB USER |"),
    "digestAuth": (r"[^:]+:[^:]*:[0-9a-f]{32}", "< FILE_OF_HTDIGEST"),
}
"""Kind → a line of its list of users, and what makes one."""


def chains(table: Table) -> dict[Route, list[Middleware]]:
    """Each route with its middlewares, in their order. One with a `path` adds a route."""
    routes = services.routes(table.values())
    for service in table.values():
        routes += [route for entry in service.middlewares for route in _own(entry, service, table)]
    applied = {
        route: [entry for entry in table[route.row].middlewares if _applies(entry, route)]
        for route in routes
    }
    guarded = {(route.host, route.row) for route in applied if applied[route]}
    return {
        route: chain or ([NO_OP] if (route.host, route.row) in guarded else [])
        for route, chain in applied.items()
    }


def _own(middleware: Middleware, service: Service, table: Table) -> list[Route]:
    """The routes to its path, on each host where its row answers that path."""
    return [
        route
        for host in services.hosts([service])
        if _applies(middleware, route := Route(host, middleware.path, service.name))
        and services.row_of(table, host, middleware.path) == service.name
    ]


def _applies(middleware: Middleware, route: Route) -> bool:
    return middleware.host in (None, route.host) and route.path.startswith(middleware.path)


def spec(middleware: Middleware) -> dict[str, Any]:
    """Its options. Where they name no other source, it goes by the user's address: the last one in
    X-Forwarded-For, which Cloudflare has added. Traefik's default would be Cloudflare's own."""

    def by_user(holder: Any) -> Any:
        strategy = holder.get("ipStrategy") or {} if isinstance(holder, dict) else None
        if not isinstance(strategy, dict) or strategy.keys() & {"depth", "excludedIPs"}:
            return holder
        return {**holder, "ipStrategy": {**strategy, "depth": 1}}

    options = middleware.options
    if middleware.kind in ("ipAllowList", "ipWhiteList"):
        return dict(by_user(options))
    source = options.get("sourceCriterion") or {}
    is_by_address = isinstance(source, dict) and source.keys() <= {"ipStrategy"}
    # Without a source, inFlightReq counts all requests of a host together.
    has_a_source = middleware.kind == "rateLimit" or (middleware.kind == "inFlightReq" and source)
    if is_by_address and has_a_source:
        return {**options, "sourceCriterion": by_user(source)}
    return options


def _asked_urls(table: Table) -> dict[str, tuple[str, list[Middleware]]]:
    """URL of each health check and each route with a password → its row and its middlewares."""
    routes = [
        Route(str(urlsplit(url).hostname), table[row].healthcheck, row)
        for row, urls in services.urls(table).items()
        for url in urls
    ]
    routes += [route for route, chain in chains(table).items() if _has_a_password(chain)]
    return {
        f"https://{route.host}{route.path}": (
            route.row,
            [entry for entry in table[route.row].middlewares if _applies(entry, route)],
        )
        for route in routes
    }


def _has_a_password(chain: list[Middleware]) -> bool:
    return any(entry.kind in PASSWORDS for entry in chain)


def password_urls(table: Table) -> dict[str, str]:
    """URL that must ask for a password → its row."""
    return {url: row for url, (row, chain) in _asked_urls(table).items() if _has_a_password(chain)}


def expected_statuses(table: Table) -> dict[str, list[int]]:
    """URL → the statuses that its middlewares are meant to cause."""
    by_url = {}
    for url, (_, chain) in _asked_urls(table).items():
        statuses = [status for entry in chain for status in _STATUSES.get(entry.kind, ())]
        statuses += [entry.options.get("rejectStatusCode", "") for entry in chain]
        by_url[url] = sorted({status for status in statuses if isinstance(status, int)})
    return {url: statuses for url, statuses in by_url.items() if statuses}


def errors(service: Service, table: Table) -> Iterator[Error]:
    """A middleware that no request passes would protect nothing, and nobody would notice."""
    for index, entry in enumerate(service.middlewares):
        place = ("middlewares", index)
        if not re.fullmatch("[A-Za-z]{1,30}", entry.kind):
            yield place, "names no middleware of Traefik's", CORRECT_IT
        elif entry.kind in _USERS and not entry.secret:
            fix = Advice(f"write {entry.kind}: {{ secret: NAME }}, with a name in honeydue:secrets")
            yield place, "must name its list of users as a secret", fix
        elif entry.callee and entry.callee in table and not table[entry.callee].port:
            yield place, f"names {entry.callee}, which has no port", Advice("give that row a port")
        elif entry.callee and entry.callee not in table:
            yield place, f"names {entry.callee}, and there is no such row", CORRECT_IT
        elif not _gets_requests(entry, service, table):
            hosts = ", ".join(service.hosts) or "none"
            yield place, f"would get no request. The hosts of this row: {hosts}", CORRECT_IT


def _gets_requests(middleware: Middleware, service: Service, table: Table) -> bool:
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
