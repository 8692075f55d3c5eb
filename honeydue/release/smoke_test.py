"""The smoke test: asks the public URLs of a release as a user does."""

from __future__ import annotations

import time
from collections.abc import Collection, Mapping
from typing import Final
from urllib.parse import urlsplit

from honeydue import health
from honeydue.clients import urls
from honeydue.clients.urls import UrlCheck, UrlResult
from honeydue.clients.waiting import Report
from honeydue.config import middlewares, services
from honeydue.config.middlewares import PASSWORDS
from honeydue.config.services import Middleware, Route, Service, Services
from honeydue.errors import OpsError

NEW_HOST_SECONDS: Final = 300
"""How long a new host may take to appear in DNS and to get its certificate."""
PAUSE_SECONDS: Final = 2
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
"""The kind of a middleware → the statuses that it is meant to cause."""


def checks(table: Services) -> list[UrlCheck]:
    """Return each health check, each path in `smokeTest`, and each route with a password.

    Other routes, such as `@/ingest`, are not requested, because their healthy response is unknown.
    """
    routes = [route for row in table.values() if row.replicas for route in _own_routes(row, table)]
    for route, chain in middlewares.chains(table).items():
        if _has_a_password(chain) and table[route.service_name].replicas and route not in routes:
            routes.append(route)
    return [_check(route, middlewares.passed_by(route, table)) for route in routes]


def _own_routes(service: Service, table: Services) -> list[Route]:
    return [
        Route(host, path, service.name)
        for host in services.hosts([service])
        for path in dict.fromkeys((service.health_path, *service.smoke_test))
        if services.service_for(table, host, path) == service.name
    ]


def public_urls(table: Services) -> dict[str, list[str]]:
    """Return the URLs of the checks, by their rows."""
    by_service: dict[str, list[str]] = {}
    for one in checks(table):
        by_service.setdefault(one.service_name, []).append(one.url)
    return by_service


def _check(route: Route, chain: list[Middleware]) -> UrlCheck:
    statuses = [status for entry in chain for status in _STATUSES.get(entry.kind, ())]
    statuses += [entry.options.get("rejectStatusCode", 0) for entry in chain]
    url = f"https://{route.host}{route.path}"
    return UrlCheck(route.service_name, url, [*filter(None, statuses)], _has_a_password(chain))


def _has_a_password(chain: list[Middleware]) -> bool:
    return any(entry.kind in PASSWORDS for entry in chain)


def check_urls(
    table: Services, hosts: Collection[str] | None = None, timeout: float = 0
) -> list[UrlResult]:
    """Ask the URLs on these hosts, or on all. One that fails is asked for `timeout` seconds."""
    own = [one for one in checks(table) if hosts is None or urlsplit(one.url).hostname in hosts]
    return urls.check(own, timeout=timeout)


def failing_urls(table: Services, hosts: Collection[str]) -> list[str]:
    """Return the URLs that fail twice in a row. A single error may be an accident."""
    failing = {
        answer.url for answer in check_urls(table, hosts) if answer.error and answer.connected
    }
    if failing:
        time.sleep(PAUSE_SECONDS)
        failing &= {answer.url for answer in check_urls(table, hosts) if answer.error}
    return sorted(failing)


def run(
    table: Services, hosts: Collection[str], new_hosts: Collection[str], report: Report
) -> list[UrlResult]:
    """Ask until every URL answers well, or the time is over. Return the last answers."""
    began = time.monotonic()
    report("smoke test")
    while True:
        answers = check_urls(table, hosts)
        waited = time.monotonic() - began
        failing = [a for a in answers if a.error and waited < _timeout(a, new_hosts)]
        if not failing:
            return answers
        report(f"smoke test: {failing[0].url}: {failing[0].error}")
        time.sleep(PAUSE_SECONDS)


def _timeout(answer: UrlResult, new_hosts: Collection[str]) -> float:
    is_new = urlsplit(answer.url).hostname in new_hosts
    return NEW_HOST_SECONDS if is_new and not answer.by_application else urls.TIMEOUT_SECONDS


def judge(answers: list[UrlResult], failing_before: Collection[str]) -> list[str]:
    """Raise OpsError for an error that this run has caused. Return warnings of the other ones."""
    warnings = []
    for answer in answers:
        if answer.blocked or not answer.connected:
            warnings.append(f"{answer.url} was not checked: {answer.blocked or answer.error}")
        elif answer.url in failing_before and answer.error not in ("", health.OPEN):
            warnings.append(f"{answer.url} fails, as it did before: {answer.error}")
        elif answer.error:
            raise OpsError(f"the smoke test failed: {answer.url}: {answer.error}")
    return warnings
