"""Determines whether production is healthy, and formats each problem with its cause and fix."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Final, Literal

from lightkube.resources.apps_v1 import DaemonSet, Deployment

from honeydue.clients import urls
from honeydue.clients.diagnosis import Fact, Finding
from honeydue.clients.kubernetes import TAG_ANNOTATION
from honeydue.clients.log_lines import sanitize
from honeydue.clients.objects import annotation, filled, in_app_namespace, name_of
from honeydue.clients.waiting import waiting_for
from honeydue.config import stacks
from honeydue.config.changes import value
from honeydue.errors import OpsError
from honeydue.release.planning.restore import recovery
from ops.pulumi.stack import Stack
from ops.status import checks, schedules
from ops.status.checks import Line, Traffic
from ops.status.snapshot import Snapshot, take_snapshot
from ops.terminal import aligned, paint, table, url_table

_BUILT_IN_WORKLOADS: Final = ("redis", "traefik")


@dataclass(frozen=True)
class Status:
    """The result of all checks. Critical findings come first."""

    product: str
    stack: str
    findings: Sequence[Finding]
    facts: Sequence[Fact]
    urls: Sequence[urls.UrlResult]
    traffic: Sequence[Traffic] = ()

    @property
    def verdict(self) -> Literal["healthy", "unhealthy", "unknown"]:
        """The overall health: "unknown" if critical checks were inconclusive but none failed."""
        critical = [finding for finding in self.findings if finding.critical]
        if not all(finding.unknown for finding in critical):
            return "unhealthy"
        return "unknown" if critical else "healthy"


@waiting_for("the cluster, the vendors and the public URLs")
def read(stack: Stack) -> Status:
    """Collect the stack's current state, and run all health checks on it.

    If a data source such as Hetzner is unreachable, the result lists that as a problem.
    """
    snapshot = take_snapshot(stack)
    lines = [*_run_checks(snapshot), *checks.broken_urls(snapshot)]
    findings = sorted((line for line in lines if isinstance(line, Finding)), key=_urgency)
    findings = _keep_root_cause_fixes(findings, snapshot)
    facts = [line for line in lines if isinstance(line, Fact)]
    traffic = [line for line in lines if isinstance(line, Traffic)]
    facts += _overview(snapshot)
    return Status(_cluster_name(stack), stack.name, findings, facts, snapshot.url_results, traffic)


def _cluster_name(stack: Stack) -> str:
    """Return the cluster name from the stack file, which is readable without Pulumi's backend."""
    with suppress(OpsError):  # The settings check reports an unreadable file.
        if name := value(stack.settings.written(), "honeydue:cluster.name"):
            return str(name)
    return stacks.cluster(stack.name)


def _run_checks(snapshot: Snapshot) -> list[Line]:
    """Run all checks concurrently. A check that raises OpsError is reported as a finding."""

    def run(name: str, check: Callable[[], Iterable[Line]]) -> list[Line]:
        try:
            return list(check())
        except OpsError as error:
            return [checks.unreachable(name, error)]

    ready = {name: partial(check, snapshot) for name, check in checks.STACK_CHECKS.items()}
    if cluster := snapshot.cluster:
        ready |= {
            name: partial(check, snapshot, cluster) for name, check in checks.CLUSTER_CHECKS.items()
        }
    with ThreadPoolExecutor(len(ready)) as pool:
        return [line for lines in pool.map(run, ready, ready.values()) for line in lines]


def _urgency(finding: Finding) -> tuple[bool, bool]:
    return not finding.critical, finding.unknown


def _keep_root_cause_fixes(findings: Sequence[Finding], snapshot: Snapshot) -> list[Finding]:
    """Remove the suggested fix from problems that are only symptoms of another problem.

    If a node or service is broken, the operator should fix that, not the resulting pod and URL
    errors. The advice to resume an unfinished `pulumi up` is then removed too, because resuming
    could finish rolling out a bad release. While all nodes are healthy, the advice to recover from
    a failed release is always shown once, because that release may have caused any other problem.
    """
    effects, causes = _effects_and_causes(snapshot)
    explained = not snapshot.cluster or any(node.problem for node in snapshot.nodes)
    required = set() if explained else {recovery(snapshot.history)}
    result = []
    for finding in findings:
        is_symptom = explained and (finding.about in effects or finding.unfinished_run)
        keeps_fix = finding.fix in required or not is_symptom
        result.append(finding if keeps_fix else replace(finding, fix=""))
        required.discard(finding.fix)
        explained |= finding.critical and finding.about in causes
    return result


def _effects_and_causes(snapshot: Snapshot) -> tuple[set[str], set[str]]:
    """Return two sets of names, used to tell symptoms from root causes.

    The first has the services and URLs, which may fail because something else is broken. The second
    has the possible causes: services, DNS, nodes and drifted Kubernetes objects.
    """
    long_running = (name for name, service in snapshot.services.items() if not service.schedule)
    services = {*_services(snapshot), *long_running}
    effects = services | {result.url for result in snapshot.url_results}
    causes = services | {checks.DNS} | {node.name for node in snapshot.nodes}
    return effects, causes | {drift.name for drift in snapshot.drifts}


def _overview(snapshot: Snapshot) -> list[Fact]:
    nodes = [
        Fact(n.name, paint(n.problem, "red") if n.problem else "Ready") for n in snapshot.nodes
    ]
    services = [Fact(name, _pods(workload)) for name, workload in _services(snapshot).items()]
    return [
        *nodes,
        *services,
        *map(Fact._make, schedules.overview(snapshot.services, snapshot.objects)),
    ]


def _services(snapshot: Snapshot) -> dict[str, Deployment | DaemonSet]:
    """Return the Deployments and DaemonSets by name, in the order of the services config."""
    listed: list[Deployment | DaemonSet] = [*snapshot.objects.deployments]
    listed += snapshot.objects.daemon_sets
    workloads = {
        name_of(workload): workload
        for workload in listed
        if name_of(workload) == "traefik" or in_app_namespace(workload)
    }
    order = [
        *snapshot.services,
        *sorted(workloads.keys() - {*_BUILT_IN_WORKLOADS}),
        *_BUILT_IN_WORKLOADS,
    ]
    return {name: workloads[name] for name in order if name in workloads}


def _ready_and_wanted(service: Deployment | DaemonSet) -> tuple[int, int]:
    if isinstance(service, DaemonSet):
        status = filled(service.status)
        return status.numberReady, status.desiredNumberScheduled
    return filled(service.status).readyReplicas or 0, filled(service.spec).replicas or 0


def _pods(service: Deployment | DaemonSet) -> str:
    """Summarize a workload's pods, such as `3 of 3 ready, commit 237c6b8`."""
    ready, wanted = _ready_and_wanted(service)
    pods = f"{ready} of {wanted} ready" if wanted else paint("stopped (0 replicas)", "yellow")
    commit = annotation(service, TAG_ANNOTATION)
    label = "partly updated to commit" if _has_old_pods(service) else "commit"
    text = f"{pods}, {label} {commit}" if re.fullmatch(r"\w{1,40}", commit) else pods
    return text if ready >= wanted else paint(text, "red")


def _has_old_pods(service: Deployment | DaemonSet) -> bool:
    if isinstance(service, DaemonSet):
        return False
    status = filled(service.status)
    return (status.replicas or 0) > (status.updatedReplicas or 0)


def screen(status: Status) -> str:
    color = {"healthy": "green", "unhealthy": "red", "unknown": "yellow"}[status.verdict]
    parts = [f"{status.product} {status.stack}: {paint(status.verdict, color)}"]
    parts += map(explain, status.findings)
    parts.append("\n".join(aligned(status.facts)))
    if status.traffic:
        parts.append(table(("Last 5 min", "Requests", "Errors", "p95"), status.traffic))
    parts.append(url_table(status.urls))
    return "\n\n".join(filter(None, parts))


def explain(finding: Finding) -> str:
    """Format a finding: the problem, its cause and its fix."""
    lines = [("detail", finding.message), *(("log", f"| {line}") for line in finding.log)]
    lines += [("cause", finding.cause)]
    first, *others = finding.fix.split("\n       ")
    lines += [("fix", first), *(("", line) for line in others)]
    indented = [f"    {name:<6} {sanitize(text)}" for name, text in lines if text]
    return "\n".join(
        [paint(sanitize(finding.title), "red" if finding.critical else "yellow"), *indented]
    )
