"""What happens to old workloads when others take their place.

Pulumi deletes them after the program has ended. That is too late for what must run only once, and
too early for the policies and Services that their last pods still use.

They are stopped here, and not deleted: after a failure, the next run would restore a missing one.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from datetime import UTC, datetime
from typing import Final

from lightkube.core.client import LabelSelector
from lightkube.resources.apps_v1 import Deployment
from lightkube.resources.batch_v1 import CronJob, CronJobStatus
from lightkube.resources.core_v1 import Node, Pod

from honeydue.application import rollout
from honeydue.clients.cluster import Cluster
from honeydue.clients.kubernetes import NAME, NAMESPACE, Manifest, name_in
from honeydue.clients.objects import (
    filled,
    is_terminating,
    is_true,
    label,
    name_of,
    node_of,
    status_of,
    uid_of,
)
from honeydue.clients.waiting import Report, wait_until
from honeydue.config import order
from honeydue.config.service_parsing import RESERVED
from honeydue.config.services import RUN, Service, Services
from honeydue.errors import OpsError

JOB_SECONDS: Final = 600
"""How long a run waits for an old pod, beyond that pod's grace period."""
_OURS: Final[LabelSelector] = {
    "app.kubernetes.io/part-of": "honeydue",
    "app.kubernetes.io/managed-by": "pulumi",
}
_USED_BY_PODS: Final = {"NetworkPolicy", "Service", "Deployment", "RoleBinding"}


def predecessors(cluster: Cluster, row: Service, table: Services) -> list[str]:
    """Return the workloads that may be this singleton or scheduled row under an older name.

    Nothing says which row was renamed, so each one counts that the table no longer runs.
    """
    running, replaceable = _schedules(cluster) if row.schedule else _singletons(cluster)
    if row.name in running:
        return []
    staying = {other.name for other in table.values() if other.replicas}
    return sorted(replaceable - staying - {*RESERVED})


def _schedules(cluster: Cluster) -> tuple[set[str], set[str]]:
    """Return the CronJobs that run, and those that a new one may replace."""
    live = cluster.all(CronJob, labels=_OURS)
    running = {name_of(item) for item in live if not filled(item.spec).suspend}
    return running, running


def _singletons(cluster: Cluster) -> tuple[set[str], set[str]]:
    """Return the Deployments that run, and those that a new singleton may replace."""
    live = cluster.all(Deployment, labels=_OURS)
    running = {name_of(item) for item in live if filled(item.spec).replicas}
    return running, {name_of(item) for item in live if rollout.is_singleton(item)}


def make_room(cluster: Cluster, row: Service, old: Iterable[str], report: Report) -> None:
    """Stop the `old` workloads, so that this row does nothing twice. Raises OpsError."""
    for name in old:
        if row.schedule:
            _suspend(cluster, name)
        else:
            _stop_deployment(cluster, name, report)
            rollout.require_no_singleton_on_lost_node(cluster, name)
    own = cluster.find(CronJob, row.name) if row.schedule else None
    if own and (filled(own.spec).schedule != row.schedule or filled(own.spec).suspend):
        # Kubernetes would make up for the last time that has passed since its last run.
        now = {"lastScheduleTime": f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}"}
        cluster.patch(CronJobStatus, row.name, status=now)


def retire(
    cluster: Cluster, going: Sequence[Manifest], old_table: Services, report: Report
) -> None:
    """Return when no pod needs the objects that Pulumi is about to delete. Raises OpsError."""
    going = [item for item in going if item.get("metadata", {}).get("namespace") == NAMESPACE]
    if not any(item["kind"] in _USED_BY_PODS for item in going):
        return
    for name in _names(going, "CronJob"):
        _suspend(cluster, name)
    affected = _rows_with_policies(going)
    _wait_for(cluster, [pod for pod in cluster.all(Pod) if _is_old(pod, affected)], report)
    places = {name: place for place, name in enumerate(order.predecessors(old_table))}
    for name in sorted(_names(going, "Deployment"), key=lambda n: places.get(n, -1), reverse=True):
        _stop_deployment(cluster, name, report)


def _names(objects: Iterable[Manifest], kind: str) -> list[str]:
    return [name_in(item) for item in objects if item["kind"] == kind]


def _rows_with_policies(objects: Iterable[Manifest]) -> set[str]:
    policies = [item for item in objects if item["kind"] == "NetworkPolicy"]
    return {item["metadata"].get("labels", {}).get(NAME, "") for item in policies}


def _is_old(pod: Pod, rows: Collection[str]) -> bool:
    """Return True for a pod that terminates, and for a job or an `ops run` of these rows."""
    if is_terminating(pod):
        return True
    return filled(pod.spec).restartPolicy != "Always" and label(pod).removesuffix(RUN) in rows


def _suspend(cluster: Cluster, name: str) -> None:
    if cluster.find(CronJob, name):
        cluster.patch(CronJob, name, spec={"suspend": True})


def _stop_deployment(cluster: Cluster, name: str, report: Report) -> None:
    if cluster.find(Deployment, name):
        report(f"{name} stops")
        cluster.patch(Deployment, name, spec={"replicas": 0})
        rollout.observed(cluster, name, report)
        _wait_for(cluster, cluster.all(Pod, labels={NAME: name, "pod-template-hash": None}), report)


def _wait_for(cluster: Cluster, pods: Sequence[Pod], report: Report) -> None:
    """Wait until these pods have ended. A lost node would never say so."""
    uids = {uid_of(pod) for pod in pods}

    def running() -> list[str]:
        nodes = {name_of(node) for node in cluster.all(Node) if is_true(node, "Ready")}
        return [
            f"the old pod {name_of(pod)} still runs"
            for pod in cluster.all(Pod)
            if uid_of(pod) in uids and node_of(pod) in nodes and status_of(pod).phase == "Running"
        ]

    grace = max((filled(filled(pod.spec).terminationGracePeriodSeconds) for pod in pods), default=0)
    if left := wait_until(running, grace + JOB_SECONDS, report):
        raise OpsError(
            f"{left[0]}, so what it needs was not deleted",
            f"let it end, or: kubectl -n {NAMESPACE} delete pod NAME; then run the same again",
        )
