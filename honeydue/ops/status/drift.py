"""Checks for Kubernetes objects that differ from Pulumi's state."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from honeydue import suggest
from honeydue.clients.kubernetes.objects import in_app_namespace
from honeydue.config.changes import is_site_stopped
from honeydue.health.findings import Finding, Kind
from honeydue.health.pods import find_stopped_service
from honeydue.health.redis import REDIS_STANDBY
from honeydue.ops.status.readings import Line, Readings
from honeydue.release.drift.detection import Drift

_MAX_DRIFTS: Final = 5


def check_stopped_services(readings: Readings) -> Iterator[Line]:
    """Report the services without replicas, unless they are already reported as drift."""
    explained = {REDIS_STANDBY, *(drift.name for drift in _drifts_to_report(readings))}
    for deployment in filter(in_app_namespace, readings.objects.deployments):
        problem = find_stopped_service(deployment.to_dict())
        if problem and problem.about not in explained:
            yield replace(problem, fix=(), kind=Kind.DRIFT)


def _drifts_to_report(readings: Readings) -> list[Drift]:
    """Return the drifts that no other finding or unfinished run explains.

    There are none while a command runs on this machine, or if Pulumi's state is stale.
    """
    running, history = readings.running_command, readings.history
    if (running and running.is_local) or history.is_stale:
        return []
    # A paused Deployment is reported separately.
    drifts = [drift for drift in readings.drifts if "spec.paused" not in drift.fields]
    if history.switch:  # Its own finding says that it has stopped the services.
        drifts = [drift for drift in drifts if not drift.is_stopped]
    # Such a run deletes the routes that it has replaced.
    for release in history.releases_of(history.unfinished):
        drifts = [drift for drift in drifts if drift.missing_route in ("", *release.routes)]
    return drifts


def check(readings: Readings) -> Iterator[Line]:
    """Report the first five drifted objects, and count the others in one more finding."""
    drifts, running = _drifts_to_report(readings), readings.running_command
    # A command on another machine, or a Pulumi update, may still be changing these objects.
    may_be_changing = bool(running or (readings.state.pending and not readings.operation))
    can_be_kept = not is_site_stopped(readings.history.config)  # That overrides `replicas`.
    for drift in drifts[:_MAX_DRIFTS]:
        yield replace(_build_finding(drift, can_be_kept=can_be_kept), unknown=may_be_changing)
    if more := drifts[_MAX_DRIFTS:]:
        title = f"{len(more)} more objects"
        yield Finding(title, "out of sync", "", unknown=may_be_changing, kind=Kind.DRIFT)


def _build_finding(drift: Drift, *, can_be_kept: bool) -> Finding:
    """Return the finding for a drift, with its cause.

    It is critical, except for a Deployment that has replicas, and no manual change other than their
    number.
    """
    is_deployment = drift.kind == "Deployment" and bool(drift.live and drift.manifest)
    is_edited = drift.is_manual and drift.replicas is None
    is_harmless = is_deployment and not is_edited and drift.live["spec"]["replicas"]
    cause = str(drift)
    if is_deployment and is_edited:
        cause += f". To undo a bad release, use `{suggest.ops('rollback')}` instead"
    elif drift.is_manual:
        cause += ". This was a manual change, which the suggested fix will revert"
        if can_be_kept and drift.adoption:
            deploy = suggest.ops("deploy --settings-only")
            cause += f"; to keep it and apply the stack file, run `{drift.adoption} && {deploy}`"
    else:
        cause += ". This was caused by an unfinished run, and not by a manual change"
    return Finding(
        drift.name, _describe_symptom(drift), cause, critical=not is_harmless, kind=Kind.DRIFT
    )


def _describe_symptom(drift: Drift) -> str:
    if not drift.live:
        return "deleted"
    if not drift.manifest:
        return "orphaned"
    symptoms = {"spec.replicas": "scaled manually", "spec.suspend": "job has stopped"}
    fields = drift.manual_fields
    if len(fields) == 1 and fields[0] in symptoms:
        return symptoms[fields[0]]
    return "changed manually" if drift.is_manual else "out of sync"
