"""Stops the pods that a rollback replaces, as soon as one of their replacements is available.

Kubernetes keeps each pod until its own replacement is available. If pods start one after another,
because they queue for a migration lock, users would get the bad version until the last has started.
"""

from contextlib import suppress
from typing import Final

from lightkube.models.apps_v1 import ReplicaSetStatus
from lightkube.resources.apps_v1 import Deployment, ReplicaSet

from honeydue.clients.kubernetes.cluster import Cluster
from honeydue.clients.kubernetes.objects import filled, name_of, replicas_of
from honeydue.diagnostics import traffic
from honeydue.errors import OpsError
from honeydue.local.waiting import Report
from honeydue.release.workloads import rollout

QUIET_RATE: Final = 10
"""One pod is trusted with all requests only if the whole site gets fewer than this in a second."""
RATE_SECONDS: Final = 60
"""The time over which that rate is averaged."""


class EarlyStop:
    """Stops the old pods of one rollout at most once, and starts them again if the new ones fail.

    It scales only their ReplicaSets. So it leaves no drift, and Kubernetes finishes the rollout
    even if the run is interrupted.
    """

    def __init__(self, cluster: Cluster, name: str, report: Report) -> None:
        self._cluster = cluster
        self._name = name
        self._report = report
        self._has_decided = False
        self._stopped: dict[str, int] = {}
        """The number of pods that each stopped ReplicaSet had, by its name."""

    def check(self, live: Deployment) -> None:
        """Stop or start the old pods, if the new ones call for that. Call this on every poll."""
        if self._has_decided and not self._stopped:
            return
        with suppress(OpsError):  # The rollout also completes without this.
            current, others = rollout.current_and_other_sets(self._cluster, live)
            if not current:
                return
            status = current.status or ReplicaSetStatus(replicas=0)
            if self._stopped and not status.readyReplicas:
                self.undo()
            elif status.availableReplicas and not (self._has_decided or filled(live.spec).paused):
                self._has_decided = True
                self._stop([replica_set for replica_set in others if replicas_of(replica_set)])

    def undo(self) -> None:
        """Start the stopped pods again. Kubernetes then replaces them in its usual order."""
        if not self._stopped:
            return
        # After an error, the next `check` retries, and a rollout's own error matters more.
        with suppress(OpsError):
            for name, replicas in self._stopped.items():
                self._cluster.patch(ReplicaSet, name, spec={"replicas": replicas})
            self._stopped = {}
            self._report(
                f"{self._name}: a new pod has failed, so the old pods are starting again. "
                "Until they are replaced, users may get the version that you are leaving"
            )

    def _stop(self, old: list[ReplicaSet]) -> None:
        """Scale these ReplicaSets to zero, unless one pod may not cope with all requests."""
        if not old:
            return
        if reason := why_one_pod_may_not_do(self._cluster):
            self._report(f"{self._name}: replacing the old pods one by one, because {reason}")
            return
        for replica_set in old:
            # A request that seems to fail may still have arrived, so this is noted first.
            self._stopped[name_of(replica_set)] = replicas_of(replica_set)
            self._cluster.patch(ReplicaSet, name_of(replica_set), spec={"replicas": 0})
        self._report(f"{self._name}: a new pod is available, so all old pods were stopped")


def why_one_pod_may_not_do(cluster: Cluster) -> str:
    """Return why one pod cannot be trusted with all requests to its service, or "" if it can.

    The requests to all services count. Only the end of each access log is read, so another
    service's requests could otherwise hide this one's.
    """
    log = traffic.read(cluster, RATE_SECONDS)
    if not log.is_complete:
        return "an access log is unreadable"
    if len(log.requests) >= QUIET_RATE * RATE_SECONDS:
        return f"the site gets {QUIET_RATE} or more requests a second"
    return ""
