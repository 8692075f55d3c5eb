"""Says which pods of a service serve, and which deploy has brought them.

`list_pod_sets` is the one reader. Whether a canary counts as serving is its caller's choice.
"""

from collections.abc import Iterable
from typing import NamedTuple

from lightkube.resources.apps_v1 import Deployment, ReplicaSet
from lightkube.resources.batch_v1 import CronJob

from honeydue.clients.kubernetes.cluster import Cluster
from honeydue.clients.kubernetes.objects import filled, label, metadata, name_of, replicas_of
from honeydue.diagnostics.diagnosis import is_in_canary
from honeydue.errors import OpsError
from honeydue.production.application.annotations import read_revision
from honeydue.release.workloads.scaling import Workload, list_workloads


class PodSet(NamedTuple):
    """The pods of a Deployment that share a template."""

    replica_set: ReplicaSet
    """It has the annotations that the Deployment had when it last ran these pods."""
    revision: int
    """The number of the deploy that brought these pods, or 0 if that is not recorded."""
    ready: int
    is_canary: bool
    """True if a deploy has paused the rollout to test these pods."""


def list_pod_sets(live: Deployment, replica_sets: Iterable[ReplicaSet]) -> list[PodSet]:
    """Return those of the ReplicaSets that belong to the Deployment, in the given order."""
    on_trial = revision_of(live) if is_in_canary(live) else None
    found = []
    for replica_set in replica_sets:
        if label(replica_set) == name_of(live):
            revision = revision_of(replica_set)
            ready = replica_set.status.readyReplicas if replica_set.status else 0
            found.append(PodSet(replica_set, revision, ready or 0, revision == on_trial))
    return found


def revision_of(item: Workload | ReplicaSet) -> int:
    """Return the number of the deploy that last changed the object, or 0 if none is recorded."""
    return read_revision(metadata(item).annotations)


def newest_revision(deployments: Iterable[Deployment]) -> int:
    """Return the number of the last deploy that has changed one of these Deployments, or 0."""
    return max(map(revision_of, deployments), default=0)


def running_revisions(cluster: Cluster) -> dict[str, set[int]]:
    """Return the numbers of the deploys whose pods each workload has, or is about to get.

    The result is empty if the cluster cannot be read.
    """
    try:
        workloads, replica_sets = list_workloads(cluster), cluster.all(ReplicaSet)
    except OpsError:
        return {}
    found = {}
    for live in workloads:
        numbers = {revision_of(live)}
        if isinstance(live, Deployment):
            pod_sets = list_pod_sets(live, replica_sets)
            numbers.update(pods.revision for pods in pod_sets if replicas_of(pods.replica_set))
        found[name_of(live)] = numbers - {0}
    return found


def serving_revisions(cluster: Cluster, workloads: Iterable[Workload]) -> dict[str, set[int]]:
    """Return the numbers of the deploys whose pods serve in each workload, other than a canary."""
    replica_sets, found = cluster.all(ReplicaSet), {}
    for live in workloads:
        if isinstance(live, CronJob):
            found[name_of(live)] = {revision_of(live)} - {0}
        elif filled(live.status).availableReplicas:
            ready = [pods for pods in list_pod_sets(live, replica_sets) if pods.ready]
            numbers = {pods.revision for pods in ready if not pods.is_canary}
            if not ready and not is_in_canary(live):  # The two lists were read at different times.
                numbers = {revision_of(live)}
            found[name_of(live)] = numbers - {0}
    return found
