"""The checks that `ops status` runs. No other command gives advice about production's health.

To add a check, write a function that yields findings and list it in STACK_CHECKS or CLUSTER_CHECKS.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Final, NamedTuple

from honeydue import commands, health
from honeydue.alerts.expiries import expiries
from honeydue.clients import traffic
from honeydue.clients.cloudflare import node_of_record, public_name
from honeydue.clients.cluster import Cluster
from honeydue.clients.diagnosis import Fact, Finding, diagnose, is_one_off, rebuild_images_command
from honeydue.clients.durations import ago
from honeydue.clients.kubernetes import NAMESPACE
from honeydue.clients.log_lines import last_log_lines, masking
from honeydue.clients.objects import (
    created,
    in_app_namespace,
    is_terminating,
    label,
    name_of,
    status_of,
)
from honeydue.config import messages, parsing, settings
from honeydue.config.versions import SUPPORTED_UNTIL
from honeydue.errors import OpsError, UnreachableError
from honeydue.release.drift import Drift
from honeydue.release.history import History
from honeydue.release.planning.restore import recovery
from ops.cluster import old_cluster
from ops.status import alerts, schedules, usage
from ops.status.snapshot import Snapshot, Source
from ops.vendors import backups, firewall, images
from ops.vendors.state import pending_types

DNS: Final = "DNS"
"""The name under which `ops status` reports problems with DNS records."""
_MAX_DRIFTS: Final = 5


class Traffic(NamedTuple):
    """One service's requests, errors and latency in the last five minutes, for `ops status`."""

    service_name: str
    requests: str
    errors: str
    percentile_95: str


Line = Fact | Finding | Traffic


def unreachable(source: str, error: OpsError, *, critical: bool = True) -> Finding:
    """Return the problem that `ops status` shows when it cannot query `source`, such as Hetzner."""
    return Finding(
        source, "could not be checked", "", error.what, error.fix, critical=critical, unknown=True
    )


# Checks that work without the cluster


def _unreachable_sources(snapshot: Snapshot) -> Iterator[Line]:
    for source, error in snapshot.errors.items():
        if source is not Source.CLUSTER:
            yield unreachable(source.value, error, critical=source is not Source.HETZNER)


def _servers(snapshot: Snapshot) -> Iterator[Line]:
    losses = snapshot.losses
    cluster_error = snapshot.errors.get(Source.CLUSTER)
    rebuild = commands.ops("rebuild")
    if losses and losses.discarded:
        yield Finding("the cluster", "down", "", str(losses), rebuild)
    elif losses and losses.keys_missing and losses.servers:
        cause = f"{losses}. The current backend is {snapshot.stack.backend.url()}"
        fix = (
            "log in to the right backend: pulumi login; if the Pulumi state is lost: "
            "docs/rebuild.md"
        )
        yield Finding("Pulumi's state", "empty", "", cause, fix)
    elif losses and (missing := [*losses.lost, *losses.off]):
        yield Finding(
            ", ".join(missing), "lost" if losses.lost else "off", "", str(losses), rebuild
        )
    elif cluster_error:
        yield _unreachable_cluster(snapshot, cluster_error)


def _unreachable_cluster(snapshot: Snapshot, error: OpsError) -> Finding:
    if not snapshot.stack.outputs():
        cause = "`pulumi up` has not finished creating it. For a new stack, run `ops init` first"
        return Finding("the cluster", "missing", "", cause, commands.ops("rebuild"))
    cause = "its servers are running" if snapshot.losses else ""
    fix = "docs/book/03-firewall-and-cloudflare.md#you-cannot-reach-the-api-server"
    if address := firewall.blocked_address(snapshot.stack):
        cause = f"the firewall does not allow this machine ({address})"
        fix = commands.ops("allow-ip")
    return Finding("the cluster", "no response", error.what, cause, fix, unknown=True)


def _release(snapshot: Snapshot) -> Iterator[Line]:
    history = snapshot.history
    if deployed := history.deployed:
        age = ago(datetime.fromisoformat(deployed.time))
        yield Fact("release", f"{deployed}, deployed {age} by {deployed.user}")
        if deployed.rollback_to:
            yield Fact("", f"a rollback to revision {deployed.rollback_to}; see `ops releases`")
    if snapshot.running_command:
        yield Fact("in progress", str(snapshot.running_command))
    elif _needs_recovery(history):
        yield _unfinished_release(history)
    elif finding := _unfinished_run(snapshot):
        yield finding


def _needs_recovery(history: History) -> bool:
    return bool(history.deployed and history.unfinished)


def _unfinished_release(history: History) -> Finding:
    last = history.unfinished[-1]
    cause = "; ".join(last.notes) or "it is still running, was interrupted, or has failed"
    title = f"the release of {last.commit or 'new settings'}"
    if last.rollback_to:
        title = f"the rollback to revision {last.rollback_to}"
    fix = recovery(history)
    return Finding(title, "unfinished", "", cause, fix, critical=False, unfinished_run=True)


def _unfinished_run(snapshot: Snapshot) -> Finding | None:
    cause = "the update failed or was interrupted, so it may be only partly applied"
    fix = commands.ops("repair")
    unfinished = Finding(
        "a Pulumi update", "unfinished", "", cause, fix, critical=False, unfinished_run=True
    )
    if pending_types(snapshot.state):
        return unfinished
    for run in snapshot.updates:
        if run.kind == "update":
            return unfinished if run.result == "failed" else None
        if run.kind == "refresh" and {*(run.resource_changes or ())} - {"same"}:
            cause = (
                "it recorded drift in the Pulumi state, and no `pulumi up` has reverted that "
                "drift yet"
            )
            fix = commands.pulumi("up")
            return Finding("`pulumi refresh`", "not applied", "", cause, fix, unknown=True)
    return None


def _move(snapshot: Snapshot) -> Iterable[Line]:
    return old_cluster.current.check(snapshot.stack, snapshot.cluster, snapshot.services)


def _secrets(snapshot: Snapshot) -> Iterator[Line]:
    for error in parsing.encryption_errors(snapshot.stack.settings.written()):
        problem = messages.explain(error, messages.fields(settings.Settings), snapshot.stack.name)
        yield Finding(
            problem.setting, "do not commit", "", f"it {problem.cause}", problem.fix, False
        )


def _database(snapshot: Snapshot) -> Iterator[Line]:
    try:
        saved, findings = backups.check(snapshot.stack, snapshot.resources)
    except OpsError as error:
        yield Fact("backups", "on, but the bucket could not be read")
        jobs = [job for job in snapshot.objects.cron_jobs if name_of(job) == "database-backup"]
        is_recent = isinstance(error, UnreachableError) and any(map(backups.is_recent, jobs))
        yield unreachable("the database's backups", error, critical=not is_recent)
        return
    if saved:
        yield Fact("backups", saved)
    yield from findings


def broken_urls(snapshot: Snapshot) -> Iterator[Finding]:
    for result in snapshot.url_results:
        if result.blocked:
            yield Finding(result.url, "not checked", "", result.blocked, "", critical=False)
        elif not result.connected:
            cause = "Cloudflare is down, or this machine has no network"
            fix = "open the URL from another network, such as on your phone"
            yield Finding(result.url, "no response", result.error, cause, fix)
        elif result.error:
            by_pod = result.reached_cluster and result.status != 404
            fix = _service_fix(result.service_name, snapshot) if by_pod else commands.ops("repair")
            yield Finding(result.url, "fails", "", result.error, fix)


def _service_fix(service: str, snapshot: Snapshot) -> str:
    history = snapshot.history
    if _needs_recovery(history):
        return recovery(history)
    if service in snapshot.services and _is_the_release_new(history):
        return commands.ops("rollback")
    return commands.ops(f"logs {service}")


def _is_the_release_new(history: History) -> bool:
    """Return True if the last deploy is recent enough to suggest a rollback as a fix.

    The deploy must be under a day old, and be neither the stack's first deploy nor a rollback.
    """
    if len(history.targets) < 2 or history.targets[-1].rollback_to:
        return False
    return datetime.now(UTC) - datetime.fromisoformat(history.targets[-1].time) < timedelta(days=1)


# Checks that need the cluster


def _maintenance(snapshot: Snapshot, _: Cluster) -> Iterator[Line]:
    plan = snapshot.maintenance
    if error := snapshot.forged:
        yield Finding("ConfigMap node-maintenance", "invalid", "", error.what, error.fix, False)
    if plan and not _is_in_maintenance(snapshot):
        cause = f"it started {ago(plan.began)} and has not finished"
        fix = commands.ops(f"nodes {plan.command}")
        yield Finding(f"`nodes {plan.command}`", "unfinished", "", cause, fix)


def _nodes(snapshot: Snapshot, _: Cluster) -> Iterator[Line]:
    losses = snapshot.losses
    in_maintenance = snapshot.maintenance.steps if snapshot.maintenance else ()
    for node in snapshot.nodes:
        if node.name in in_maintenance:
            continue
        if node.problem and not losses:
            cause = "could not check with Hetzner whether its server exists"
            yield Finding(node.name, "unhealthy", node.problem, cause, "")
        elif node.problem and losses and node.name not in (*losses.lost, *losses.off):
            cause = "its server is running, but K3s is not working on it"
            fix = commands.ops(f"nodes replace {node.name}")
            yield Finding(node.name, "unhealthy", node.problem, cause, fix)
        elif node.cordoned:
            fix = f"kubectl uncordon {node.name}"
            cause = "no new pods will be scheduled on it"
            yield Finding(node.name, "cordoned", "", cause, fix, critical=False)


def _is_in_maintenance(snapshot: Snapshot) -> bool:
    """Return True if `ops nodes` is performing maintenance and started less than an hour ago."""
    operation = snapshot.running_command
    if not snapshot.maintenance or not operation:
        return False
    return datetime.now(UTC) - operation.since < timedelta(hours=1)


def _one_off_pods(snapshot: Snapshot, _: Cluster) -> Iterator[Line]:
    for pod in filter(is_one_off, snapshot.objects.pods):
        if status_of(pod).phase in ("Pending", "Running"):
            began = created(pod)
            yield Fact("in progress", f"the pod {name_of(pod)}, started {ago(began)}")
            if datetime.now(UTC) - began > timedelta(hours=12):
                cause = "it may have been abandoned, and it prevents its node from being drained"
                fix = f"kubectl -n {NAMESPACE} delete pod {name_of(pod)}"
                yield Finding(name_of(pod), "still running", "", cause, fix, critical=False)


def _pods(snapshot: Snapshot, cluster: Cluster) -> Iterator[Line]:
    findings = diagnose(snapshot.objects)
    findings += _unavailable(snapshot, explained={finding.about for finding in findings})
    mask = masking(cluster) if findings else str
    for finding in findings:
        yield replace(
            finding,
            message=mask(finding.message),
            log=last_log_lines(cluster, finding.pods[0], mask)
            if finding.critical and finding.pods
            else (),
            fix=_service_fix(finding.about, snapshot) if finding.blames_release else finding.fix,
            critical=finding.critical and not _is_in_maintenance(snapshot),
        )


def _unavailable(snapshot: Snapshot, explained: set[str]) -> Iterator[Finding]:
    """Report the Deployments that have no ready pod.

    Skip those in `explained`, for which a more specific problem was already found.
    """
    pods = [pod.to_dict() for pod in snapshot.objects.pods]
    for deployment in filter(in_app_namespace, snapshot.objects.deployments):
        name = name_of(deployment)
        if name not in explained and health.is_unavailable(
            deployment.to_dict(), pods, datetime.now(UTC)
        ):
            fix = f"{health.KUBECTL} describe deployment {name}"
            yield Finding(name, "unavailable", "", "none of its pods is ready", fix)


def _requests(snapshot: Snapshot, cluster: Cluster) -> Iterator[Line]:
    """Report traffic and error rates, since requests can fail while health checks pass."""
    logged, is_complete = traffic.read(cluster, 5 * 60)
    if not is_complete and any(service.hosts for service in snapshot.services.values()):
        cause = "Traefik's access log could not be read on one or more nodes"
        yield Finding("requests", "not checked", "", cause, "", unknown=True)
    at_least = "+" if len(logged) >= traffic.MAX_REQUESTS else ""
    for name, own in traffic.by_service(logged, snapshot.services).items():
        errors = sum(request.failed for request in own)
        yield Traffic(name, f"{len(own):,}{at_least}", f"{errors:,}", traffic.percentile(own, 0.95))
    yield from _failing_services(snapshot, logged)


def _failing_services(snapshot: Snapshot, logged: Sequence[health.Request]) -> Iterator[Line]:
    active = [pod for pod in snapshot.objects.pods if not is_terminating(pod)]
    for service in (name for name, config in snapshot.services.items() if config.hosts):
        pods = [pod for pod in active if label(pod) == service]
        counts = health.Counts.of(traffic.served_by(pods, logged))
        if health.users_get_errors(counts):
            cause = f"{counts} in the last five minutes"
            yield Finding(service, "users get errors", "", cause, _service_fix(service, snapshot))


def _drift(snapshot: Snapshot, _: Cluster) -> Iterator[Line]:
    running = snapshot.running_command
    if running and running.is_local:
        return
    fix = _fix_for_drift(snapshot)
    # A command on another machine, or a Pulumi update, may still be changing these objects.
    may_be_changing = bool(running or (pending_types(snapshot.state) and not snapshot.operation))
    # A paused Deployment is reported separately.
    drifts = [drift for drift in snapshot.drifts if "spec.paused" not in drift.fields]
    for drift in drifts[:_MAX_DRIFTS]:
        finding = _drifted(drift)
        yield replace(finding, fix=fix, unknown=may_be_changing)
        if finding.critical:
            fix = ""
    if more := drifts[_MAX_DRIFTS:]:
        yield Finding(
            f"{len(more)} more objects", "out of sync", "", "", "", unknown=may_be_changing
        )


def _fix_for_drift(snapshot: Snapshot) -> str:
    if snapshot.running_command:
        return "wait for the running command; if it was killed, rerun it with --break-lock"
    return (
        recovery(snapshot.history) if _needs_recovery(snapshot.history) else commands.ops("repair")
    )


def _drifted(drift: Drift) -> Finding:
    is_deployment = drift.kind == "Deployment" and bool(drift.live and drift.manifest)
    is_edited = drift.is_manual and drift.replicas is None
    is_harmless = is_deployment and not is_edited and drift.live["spec"]["replicas"]
    cause = str(drift)
    if is_deployment and is_edited:
        cause += ". If this change was meant to undo a bad release, use `ops rollback` instead"
    elif drift.is_manual:
        cause += ". This was a manual change, which the suggested fix will revert"
        if drift.adoption:
            cause += f"; to keep it instead, run `{drift.adoption}`, then deploy a working release"
    return Finding(drift.name, _symptom(drift), "", cause, "", critical=not is_harmless)


def _symptom(drift: Drift) -> str:
    if not drift.live:
        return "deleted"
    if not drift.manifest:
        return "orphaned"
    symptoms = {"spec.replicas": "scaled manually", "spec.suspend": "job has stopped"}
    fields = drift.manual_fields
    if len(fields) == 1 and fields[0] in symptoms:
        return symptoms[fields[0]]
    return "changed manually" if drift.is_manual else "out of sync"


def _records(snapshot: Snapshot, _: Cluster) -> Iterator[Line]:
    """Report DNS records that were renamed or deleted.

    `ops nodes` and `ops move` rename records temporarily, and a failure can leave them renamed.
    """
    planned = _records_of_ready_nodes(snapshot)
    if not planned or snapshot.maintenance or old_cluster.current.unfinished_move(snapshot.stack):
        return
    zone = snapshot.stack.settings.cloudflare(optional=True)
    try:
        names = {record.id: record.name for record in zone.records()}
    except OpsError as error:
        yield unreachable("Cloudflare's API", error, critical=False)
        return
    if changed := planned.items() - names.items():
        cause = f"{len(changed)} of {len(planned)} records were renamed or deleted"
        yield Finding(DNS, "changed", "", cause, _fix_for_drift(snapshot))


def _records_of_ready_nodes(snapshot: Snapshot) -> dict[str, str]:
    """Return the expected name of each healthy node's DNS records, by Cloudflare record ID."""
    down = {node.name for node in snapshot.nodes if node.problem}
    return {
        entry["id"]: public_name(entry["inputs"])
        for entry in snapshot.resources
        if entry["type"].endswith("DnsRecord") and node_of_record(entry["inputs"]) not in down
    }


def _missing_images(snapshot: Snapshot, cluster: Cluster) -> Iterator[Line]:
    try:
        missing = images.missing(snapshot.stack, cluster)
    except OpsError as error:
        yield unreachable("the registry", error, critical=False)
        return
    for image in missing:
        name = image.rpartition("/")[2].partition("@")[0]
        cause = "this image is no longer in the registry, so new nodes cannot pull it"
        yield Finding(name, "image is missing", "", cause, rebuild_images_command(), critical=False)


def _warnings_and_expiries(snapshot: Snapshot, _: Cluster) -> Iterator[Line]:
    now = datetime.now(UTC)
    nodes = [node.to_dict() for node in snapshot.objects.nodes]
    events = [event.to_dict() for event in snapshot.objects.events]
    kubeconfigs = {
        name.removeprefix("kubeconfig-"): text
        for name, text in snapshot.stack.outputs().items()
        if name.startswith("kubeconfig-")
    }
    dates = [*expiries(snapshot.history.config, kubeconfigs, commands.Shell.current())]
    dates += health.k3s_expiry(nodes, SUPPORTED_UNTIL)
    return map(
        Finding.of, [*health.node_warnings(nodes, events, now), *health.expiring(dates, now)]
    )


def _old_traefik(snapshot: Snapshot, _: Cluster) -> Iterator[Line]:
    """Report Traefik pods that run outdated settings.

    The DaemonSet does not replace its pods automatically (honeydue/kubernetes/traefik_values.py).
    """
    for daemon_set in snapshot.objects.daemon_sets:
        status = daemon_set.status
        old = status.desiredNumberScheduled - (status.updatedNumberScheduled or 0) if status else 0
        if name_of(daemon_set) == "traefik" and old > 0:
            cause = (
                f"{old} nodes still need a Traefik restart. The other nodes will serve traffic "
                "during each restart"
            )
            fix = commands.ops("nodes upgrade")
            yield Finding("Traefik", "old settings", "", cause, fix, critical=False)


# Ordered by which fix to try first. For example, a lost server explains a pod that does not start.
STACK_CHECKS: Final[Mapping[str, Callable[[Snapshot], Iterable[Line]]]] = {
    "the vendors": _unreachable_sources,
    "the servers": _servers,
    "the release": _release,
    "the move": _move,
    "the settings": _secrets,
    "alerts": alerts.check,
    "the database's backups": _database,
}
CLUSTER_CHECKS: Final[Mapping[str, Callable[[Snapshot, Cluster], Iterable[Line]]]] = {
    "the maintenance": _maintenance,
    "nodes": _nodes,
    DNS: _records,
    "objects": _drift,
    "`ops run` pods": _one_off_pods,
    "pods": _pods,
    "jobs": lambda snapshot, cluster: schedules.check(snapshot.services, snapshot.objects, cluster),
    "requests": _requests,
    "disks and memory": lambda snapshot, cluster: usage.check(cluster, snapshot.nodes),
    "Redis": lambda snapshot, cluster: usage.redis(cluster, snapshot.objects.pods),
    "evicted pods": lambda snapshot, _: usage.evictions(snapshot.objects.pods),
    "Redis data": lambda snapshot, cluster: usage.lost_keys(cluster, snapshot.objects.pods),
    "images": _missing_images,
    "expiry dates": _warnings_and_expiries,
    "Traefik": _old_traefik,
}
