"""The smoke test: requests a release's public URLs as a user would."""

from __future__ import annotations

import time
from collections.abc import Collection, Mapping
from typing import Final
from urllib.parse import urlsplit

from honeydue import health
from honeydue.config.models import middlewares, services
from honeydue.config.models.middlewares import PASSWORDS
from honeydue.config.models.services import Middleware, Route, Service, Services
from honeydue.diagnostics import urls
from honeydue.diagnostics.urls import UrlCheck, UrlResult
from honeydue.errors import PlatformError, ReleaseError
from honeydue.local.waiting import Report

NEW_HOST_SECONDS: Final = 300
"""How long a new host may take to appear in DNS and to get its certificate."""
PAUSE_SECONDS: Final = 2
_REDIRECTS: Final = (301, 302, 303, 307, 308)
_STATUSES: Final[Mapping[str, tuple[int, ...]]] = {
    **dict.fromkeys(PASSWORDS, (401,)),
    **dict.fromkeys(("ipAllowList", "ipWhiteList"), (403,)),
    **dict.fromkeys(("rateLimit", "inFlightReq"), (429,)),
    "redirectRegex": _REDIRECTS,
    "forwardAuth": (401, 403, *_REDIRECTS),
}
"""The HTTP statuses with which each kind of middleware stops a request."""
_TOLERATED: Final[Mapping[str, tuple[int, ...]]] = {
    **_STATUSES,
    "redirectScheme": _REDIRECTS,
    # These rewrite the path, so the request does not reach the pod's health check.
    **dict.fromkeys(("addPrefix", "stripPrefix", "stripPrefixRegex"), (404,)),
    **dict.fromkeys(("replacePath", "replacePathRegex"), (404,)),
}
"""The statuses that a middleware may cause for a URL that is not in `smokeTest`."""


def checks(declared: Services) -> list[UrlCheck]:
    """Return the URL checks that the smoke test performs.

    They cover each service's health check path, the paths in its `smokeTest` setting, and each
    password-protected route.

    Other routes, such as `@/ingest`, are not requested, because their healthy response is unknown.
    """
    routes = [
        route
        for service in declared.values()
        if service.replicas
        for route in _own_routes(service, declared)
    ]
    for route, chain in middlewares.chains(declared).items():
        if _has_a_password(chain) and declared[route.service_name].replicas and route not in routes:
            routes.append(route)
    return [_check(route, declared) for route in routes]


def _own_routes(service: Service, declared: Services) -> list[Route]:
    return [
        Route(host, path, service.name)
        for host in services.hosts([service])
        for path in dict.fromkeys((service.health_path, *service.smoke_test))
        if services.service_for(declared, host, path) == service.name
    ]


def extra_checks(declared: Services, name: str, hosts: Collection[str]) -> list[UrlCheck]:
    """Return one check on one of these hosts for each path in a service's `smokeTest`."""
    routes = {
        route.path: route
        for route in _own_routes(declared[name], declared)
        if route.path in declared[name].smoke_test and route.host in hosts
    }
    return [_check(route, declared) for route in routes.values()]


def public_urls(declared: Services) -> list[str]:
    """Return the URLs that the smoke test checks."""
    return sorted(check.url for check in checks(declared))


def _check(route: Route, declared: Services) -> UrlCheck:
    chain = middlewares.applying_to(route, declared)
    is_required = route.path in declared[route.service_name].smoke_test
    by_kind = _STATUSES if is_required else _TOLERATED
    statuses: list[int] = []
    for entry in chain:
        statuses += by_kind.get(entry.kind, ())
        if status := entry.options.get("rejectStatusCode"):
            statuses.append(status)
    url = f"https://{route.host}{route.path}"
    return UrlCheck(route.service_name, url, statuses, _has_a_password(chain), is_required)


def failing_required(declared: Services, results: list[UrlResult]) -> set[str]:
    """Return the services that have failed a request for one of their `smokeTest` paths."""
    required = {check.url for check in checks(declared) if check.is_required}
    failed = [result for result in results if result.error and result.reached_cluster]
    return {result.service_name for result in failed if result.url in required}


def _has_a_password(chain: list[Middleware]) -> bool:
    return any(entry.kind in PASSWORDS for entry in chain)


def check_urls(
    declared: Services, hosts: Collection[str] | None = None, timeout: float = 0
) -> list[UrlResult]:
    """Check the URLs on these hosts (default: all), retrying failures for `timeout` seconds."""
    own = [
        check
        for check in checks(declared)
        if hosts is None or urlsplit(check.url).hostname in hosts
    ]
    return urls.check(own, timeout=timeout)


def failing_urls(declared: Services, hosts: Collection[str]) -> list[str]:
    """Return the URLs that fail two consecutive checks. A single error may be transient."""
    failing = {
        result.url for result in check_urls(declared, hosts) if result.error and result.connected
    }
    if failing:
        time.sleep(PAUSE_SECONDS)
        failing &= {result.url for result in check_urls(declared, hosts) if result.error}
    return sorted(failing)


def run(
    declared: Services, hosts: Collection[str], new_hosts: Collection[str], report: Report
) -> list[UrlResult]:
    """Poll until every URL is healthy or has timed out. Return the last results."""
    began = time.monotonic()
    report("smoke test")
    while True:
        results = check_urls(declared, hosts)
        waited = time.monotonic() - began
        failing = [
            result for result in results if result.error and waited < _timeout(result, new_hosts)
        ]
        if not failing:
            return results
        report(f"smoke test: {failing[0].url}: {failing[0].error}")
        time.sleep(PAUSE_SECONDS)


def _timeout(result: UrlResult, new_hosts: Collection[str]) -> float:
    is_new = urlsplit(result.url).hostname in new_hosts
    return NEW_HOST_SECONDS if is_new and not result.reached_cluster else urls.TIMEOUT_SECONDS


def judge(results: list[UrlResult], failing_before: Collection[str]) -> list[str]:
    """Raise OpsError if this deploy broke a URL.

    Return warnings for the URLs that were already failing or could not be checked.
    """
    warnings = []
    for result in results:
        if result.blocked or not result.connected:
            warnings.append(f"{result.url} was not checked: {result.blocked or result.error}")
        elif result.url in failing_before and result.error not in ("", health.OPEN):
            warnings.append(f"{result.url} fails, as it did before: {result.error}")
        elif result.error:
            what = f"the smoke test failed: {result.url}: {result.error}"
            if result.reached_cluster:
                raise ReleaseError(what, service=result.service_name)
            raise PlatformError(what)
    return warnings
