"""Inspects the cluster before a run changes it: its lock, its drift and its Deployments."""

from __future__ import annotations

import os
from dataclasses import replace

import pulumi
from lightkube.resources.apps_v1 import Deployment

from honeydue import suggest
from honeydue.clients.kubernetes import lock
from honeydue.clients.kubernetes.cluster import Cluster, shared_client
from honeydue.clients.pulumi.state import State, Type
from honeydue.config import operation
from honeydue.errors import OpsError, UnreachableError
from honeydue.release.drift import detection
from honeydue.release.history.history import History
from honeydue.release.history.store import read_history
from honeydue.release.planning.inputs import ProductionState
from honeydue.release.workloads import rollout


def cluster_of(previous: State) -> Cluster | None:
    """Return a client of the state's cluster, or None if nothing was deployed to it yet."""
    if previous.kubeconfig and previous.of_type(Type.NAMESPACE):
        return shared_client(previous.kubeconfig)
    return None


def production_before_run(state: State, seen: ProductionState | None) -> ProductionState:
    """Return what `ops` has already `seen` of production, or else read it.

    Raises OpsError if another `ops` command holds the lock on the cluster. A preview only warns.
    """
    cluster, history = cluster_of(state), read_history(state.resources)
    try:
        if cluster and not operation.is_set(operation.IGNORE_LOCK):
            _respect_lock(cluster)
    except UnreachableError as error:
        production = ProductionState(state, history, connection_error=error.what)
    else:
        if cluster and seen and seen.includes_the_cluster:
            history = history.with_newest_in_cluster(seen.history.newest_in_cluster)
            return replace(seen, pulumi=state, history=history)
        production = ProductionState.of(cluster, state, history)
    if production.connection_error:
        pulumi.log.warn(
            f"could not compare the cluster with the Pulumi state: {production.connection_error}\n"
            f"  fix: if this machine has a new IP address: {suggest.ops('allow-ip')}; otherwise: "
            f"{suggest.ops('status')}"
        )
    return production


def require_current_state(cluster: Cluster, history: History) -> None:
    """Raise OpsError if Pulumi's state is stale, and the plan could not show that."""
    newest = rollout.newest_revision(cluster.all(Deployment))
    if history.with_newest_in_cluster(newest).is_stale and not history.is_stale:
        raise OpsError("Pulumi's state is stale. No service was changed", suggest.ops("status"))


def require_no_drift(cluster: Cluster, previous: State) -> None:
    """Raise OpsError if the cluster has drifted from Pulumi's state.

    A deploy normally shows the operator any drift before reverting it. If the cluster was
    unreachable at that point, this later check keeps manual changes from being reverted without
    notice.
    """
    if drifts := detection.compare(cluster, previous.objects):
        raise OpsError(
            f"{drifts[0].name} has drifted. The plan did not show this, because the cluster was "
            "unreachable at the time. No service was changed",
            "rerun the command; it will list the drift in its plan",
        )


def _respect_lock(cluster: Cluster) -> None:
    holder = lock.current(cluster)
    if not holder or holder.killed:
        return
    if holder.is_local and holder.process == os.getpid():  # `ops` runs the program itself.
        return
    what = f"another command is changing this stack: {holder}"
    if not pulumi.runtime.is_dry_run():
        command = operation.with_variables(suggest.pulumi("up"), operation.IGNORE_LOCK)
        raise OpsError(what, f"wait for it to finish; if it was killed: {command}")
    pulumi.log.warn(what)
