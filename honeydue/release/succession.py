"""What happens to old workloads when others take their place.

Pulumi deletes them after the program has ended. That is too late for what must run only once, and
too early for the policies and Services that their last pods still use.

They are stopped here, and not deleted: after a failure, the next run would restore a missing one.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from datetime import UTC, datetime
from typing import Final

from honeydue.application import rollout
from honeydue.clients.cluster import Cluster
from honeydue.clients.jobs import label_of
from honeydue.clients.kubernetes import NAME, NAMESPACE, Object, dig, is_true, name_of, path
from honeydue.clients.waiting import Report, wait_until
from honeydue.config import order
from honeydue.config.services import RUN, Service, Table
from honeydue.config.table import RESERVED
from honeydue.errors import OpsError

JOB_SECONDS: Final = 600
"""How long a run waits for an old pod, beyond that pod's grace period."""
_OURS: Final = "app.kubernetes.io/part-of=honeydue,app.kubernetes.io/managed-by=pulumi"
_USED_BY_PODS: Final = {"NetworkPolicy", "Service", "Deployment", "RoleBinding"}


def predecessors(cluster: Cluster, row: Service, table: Table) -> list[str]:
    """Return the workloads that may be this singleton or scheduled row under an older name.

    Nothing says which row was renamed, so each one counts that the table no longer runs.
    """
    kind = "CronJob" if row.schedule else "Deployment"
    live = {name_of(item): item for item in cluster.all(kind, labelSelector=_OURS)}
    own = dig(live, row.name, "spec")
    if own and own.get("replicas") != 0 and not own.get("suspend"):
        return []
    if row.schedule:
        running = [name for name, item in live.items() if not item["spec"].get("suspend")]
    else:
        running = [name for name, item in live.items() if rollout.is_singleton(item)]
    staying = {other.name for other in table.values() if other.replicas}
    return sorted({*running} - staying - {*RESERVED})


def make_room(cluster: Cluster, row: Service, old: Iterable[str], report: Report) -> None:
    """Stop the `old` workloads, so that this row does nothing twice. Raises OpsError."""
    for name in old:
        if row.schedule:
            cluster.patch("CronJob", name, spec={"suspend": True})
        else:
            _stop_deployment(cluster, name, report)
            rollout.require_no_singleton_on_lost_node(cluster, name)
    spec = dig(cluster.find("CronJob", row.name), "spec") if row.schedule else None
    if spec and (spec["schedule"] != row.schedule or spec.get("suspend")):
        # Kubernetes would make up for the last time that has passed since its last run.
        now = {"lastScheduleTime": f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}"}
        cluster.must("PATCH", f"{path('CronJob', row.name)}/status", {"status": now})


def retire(cluster: Cluster, going: Sequence[Object], old_table: Table, report: Report) -> None:
    """Return when no pod needs the objects that Pulumi is about to delete. Raises OpsError."""
    going = [item for item in going if dig(item, "metadata", "namespace") == NAMESPACE]
    if not any(item["kind"] in _USED_BY_PODS for item in going):
        return
    for name in _names(going, "CronJob"):
        cluster.must("PATCH", path("CronJob", name), {"spec": {"suspend": True}}, also_ok=(404,))
    affected = {label_of(item) for item in going if item["kind"] == "NetworkPolicy"}
    _wait_for(cluster, [pod for pod in cluster.all("Pod") if _is_old(pod, affected)], report)
    places = {name: place for place, name in enumerate(order.predecessors(old_table))}
    for name in sorted(_names(going, "Deployment"), key=lambda n: places.get(n, -1), reverse=True):
        _stop_deployment(cluster, name, report)


def _names(objects: Iterable[Object], kind: str) -> list[str]:
    return [name_of(item) for item in objects if item["kind"] == kind]


def _is_old(pod: Object, rows: Collection[str]) -> bool:
    """Return True for a pod that terminates, and for a job or an `ops run` of these rows."""
    if "deletionTimestamp" in pod["metadata"]:
        return True
    return pod["spec"]["restartPolicy"] != "Always" and label_of(pod).removesuffix(RUN) in rows


def _stop_deployment(cluster: Cluster, name: str, report: Report) -> None:
    if cluster.find("Deployment", name):
        report(f"{name} stops")
        cluster.patch("Deployment", name, spec={"replicas": 0})
        rollout.observed(cluster, name, report)
        pods = cluster.all("Pod", labelSelector=f"{NAME}={name},pod-template-hash")
        _wait_for(cluster, pods, report)


def _wait_for(cluster: Cluster, pods: Sequence[Object], report: Report) -> None:
    """Wait until these pods have ended. A lost node would never say so."""
    uids = {pod["metadata"]["uid"] for pod in pods}

    def running() -> list[str]:
        nodes = {name_of(node) for node in cluster.all("Node") if is_true(node, "Ready")}
        return [
            f"the old pod {name_of(pod)} still runs"
            for pod in cluster.all("Pod")
            if pod["metadata"]["uid"] in uids
            and pod["spec"].get("nodeName") in nodes
            and pod["status"]["phase"] == "Running"
        ]

    grace = max((pod["spec"]["terminationGracePeriodSeconds"] for pod in pods), default=0)
    if left := wait_until(running, grace + JOB_SECONDS, report):
        raise OpsError(
            f"{left[0]}, so what it needs was not deleted",
            f"let it end, or: kubectl -n {NAMESPACE} delete pod NAME; then run the same again",
        )
