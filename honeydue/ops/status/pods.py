"""Checks of the pods."""

from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta

from honeydue import suggest
from honeydue.clients.kubernetes.log_lines import last_log_lines, make_cluster_mask
from honeydue.clients.kubernetes.objects import created, in_app_namespace, label, name_of, status_of
from honeydue.diagnostics.diagnosis import diagnose, is_one_off
from honeydue.health.findings import Fact, Finding, Kind, warning_about
from honeydue.health.pods import TRAEFIK, crash_warnings, is_unavailable, resource_warnings
from honeydue.health.redis import REDIS_STANDBY
from honeydue.local.durations import format_time_ago
from honeydue.ops.status.readings import Line, Readings


def check_one_offs(readings: Readings) -> Iterator[Line]:
    """List the unfinished one-off pods, and warn of those older than 12 hours."""
    for pod in filter(is_one_off, readings.objects.pods):
        if status_of(pod).phase in ("Pending", "Running"):
            began = created(pod)
            yield Fact("in progress", f"the pod {name_of(pod)}, started {format_time_ago(began)}")
            if datetime.now(UTC) - began > timedelta(hours=12):
                cause = "it may have been abandoned, and it prevents its node from being drained"
                fix = suggest.kubectl(f"delete pod {name_of(pod)}")
                yield warning_about(name_of(pod), "still running", cause, fix)


def check(readings: Readings) -> Iterator[Line]:
    """Report unhealthy pods and unavailable Deployments, with masked log lines if critical.

    During node maintenance, none of these findings is critical.
    """
    findings = diagnose(readings.objects)
    explained = {REDIS_STANDBY, *(finding.about for finding in findings)}
    findings += _report_unavailable(readings, explained)
    if not findings:
        return
    mask = make_cluster_mask(readings.api)
    for finding in findings:
        log: tuple[str, ...] = ()
        if finding.critical and finding.pods:
            log = last_log_lines(readings.api, finding.pods[0], mask)
        yield replace(
            finding,
            message=mask(finding.message),
            log=log,
            critical=finding.critical and not readings.is_in_maintenance,
        )


def check_killed(readings: Readings) -> list[Finding]:
    """Warn once per workload of recent OOM kills and evictions, and once of recent crashes."""
    pods = [
        pod.to_dict()
        for pod in readings.objects.pods
        if in_app_namespace(pod) or label(pod) == TRAEFIK
    ]
    now = datetime.now(UTC)
    return resource_warnings(pods, now) + crash_warnings(pods, now)


def _report_unavailable(readings: Readings, explained: set[str]) -> Iterator[Finding]:
    """Report the Deployments without a ready pod, unless a more specific finding explains that."""
    pods = [pod.to_dict() for pod in readings.objects.pods]
    for deployment in filter(in_app_namespace, readings.objects.deployments):
        name = name_of(deployment)
        if name not in explained and is_unavailable(deployment.to_dict(), pods, datetime.now(UTC)):
            fix = suggest.kubectl(f"describe deployment {name}")
            cause = "none of its pods is ready"
            yield Finding(name, "unavailable", cause, fix, kind=Kind.POD, service=name)
