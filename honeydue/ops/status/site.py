"""Checks of the public URLs, and of the users' requests."""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace

from honeydue.clients.kubernetes.objects import active_pods
from honeydue.diagnostics import traffic
from honeydue.diagnostics.url_checks import checks_of
from honeydue.health import requests
from honeydue.health.findings import Finding, Kind, warning_about
from honeydue.ops.status.readings import Line, Readings, Traffic
from honeydue.release.verification.evidence import describe_endpoints


def report_skipped_logins(readings: Readings) -> Iterator[Line]:
    """If Pulumi's state is unreadable, warn of each URL that was skipped for its login."""
    if readings.has_state:
        return
    for check in checks_of(readings.services):
        if check.logs_in:
            cause = "it needs a login, which is stored in Pulumi's state"
            yield warning_about(check.url, "not checked", cause)


def report_broken_urls(readings: Readings) -> Iterator[Finding]:
    """Report each public URL that has failed or not responded, and warn of each blocked one.

    If all are blocked, as by Cloudflare's challenge, nothing shows that users reach the site, so
    its health is unknown. A service's own middleware, such as an allow list, does show that.
    """
    results = readings.url_results
    are_all_blocked = all(result.blocked and not result.by_middleware for result in results)
    for result in results:
        if are_all_blocked:
            yield Finding(result.url, "not checked", result.blocked, result.fix, unknown=True)
        elif result.blocked:
            yield warning_about(result.url, "not checked", result.blocked, result.fix)
        elif not result.connected:
            cause = "Cloudflare is down, or this machine has no network"
            fix = "open the URL from another network, such as on your phone"
            yield Finding(result.url, "no response", cause, fix, message=result.error)
        elif result.error:
            by_pod = result.reached_cluster and result.status != 404
            if result.timed_out and readings.survey.may_route_to_a_dead_node:
                by_pod = False
            name = result.service_name
            detail = f"honeydue:services.{name}.smokeTest requires it" if result.is_required else ""
            finding = Finding(result.url, "fails", result.error, message=detail, service=name)
            yield replace(finding, kind=Kind.RELEASE if by_pod else Kind.ROUTE)


def check_requests(readings: Readings) -> Iterator[Line]:
    """Report traffic and error rates, since requests can fail while health checks pass."""
    logged, is_complete, *_ = traffic.read(readings.api, requests.WINDOW_SECONDS)
    if not is_complete and any(service.hosts for service in readings.services.values()):
        cause = "Traefik's access log could not be read on one or more nodes"
        yield Finding("requests", "not checked", cause, unknown=True)
    at_least = "+" if len(logged) >= traffic.MAX_REQUESTS else ""
    for name, served in traffic.group_by_service(logged, readings.services).items():
        counts = Counter[str](request.outcome for request in served)
        failed, slow, refused = (
            f"{counts[outcome]:,}" for outcome in ("failed", "slow", "refused")
        )
        total = f"{len(served):,}{at_least}"
        limited = f"{sum(request.is_rate_limited for request in served):,}"
        yield Traffic(
            name, total, failed, slow, refused, limited, traffic.format_percentile(served, 0.95)
        )
        yield from _report_failing_service(readings, name, served)


def _report_failing_service(
    readings: Readings, name: str, logged: Sequence[requests.Request]
) -> Iterator[Finding]:
    """Report a problem in the requests that the service's current pods have served."""
    pods = active_pods(readings.objects.pods, name)
    served = traffic.served_by(pods, logged)
    if not (problem := requests.find_problem(name, served)):
        return
    finding = replace(problem, message="; ".join(describe_endpoints(readings.api, served)))
    if problem.critical:
        finding = replace(finding, fix=(), kind=Kind.RELEASE, service=name)
    yield finding
