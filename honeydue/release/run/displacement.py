"""Fails a deploy whose pods leave another service without room.

Kubernetes evicts a pod of a lower priority to schedule one of the primary service, or of Redis.
That is often temporary, because a rollout needs room for its old and its new pods at once.
"""

from collections import Counter
from collections.abc import Collection, Iterable
from typing import Final

from lightkube.resources.core_v1 import Node, Pod

from honeydue.clients.kubernetes.cluster import Cluster
from honeydue.clients.kubernetes.objects import (
    condition,
    filled,
    is_terminating,
    is_true,
    label,
    name_of,
    node_of,
    uid_of,
)
from honeydue.diagnostics.explanations import NODES_PAGE, shorten_message
from honeydue.errors import ReleaseError
from honeydue.local.waiting import Report
from honeydue.release.planning.plan import Plan
from honeydue.release.preflight.room import asks_for_more
from honeydue.release.workloads.rollout import DIAGNOSIS_SECONDS

SCHEDULER_SECONDS: Final = 20
"""How long a pod may take to use room that has become free. The scheduler retries within 10 s."""
EXIT_SECONDS: Final = 30
"""How long a terminating pod may outlast its grace period before it counts as stuck."""


class Displacement:
    """Compares each service's scheduled pods with those that it had before the deploy."""

    def __init__(self, cluster: Cluster, plan: Plan) -> None:
        self.services: list[str] = []
        """The services that the deploy has displaced for good, once `check` has raised."""
        self._cluster = cluster
        self._plan = plan
        self._earlier_pods: list[Pod] = []
        self._before: dict[str, int] = {}
        self._checked_at = float("-inf")
        self._terminating_since: dict[str, float] = {}
        self._settled_since: float | None = None

    def start(self) -> None:
        """Count the pods before any is replaced. A run that may end an outage is not judged."""
        plan = self._plan
        if not plan.checks_capacity:
            return
        self._earlier_pods = self._cluster.all(Pod)
        scheduled = _count_scheduled_by_service(self._earlier_pods)
        # An unfinished attempt at the same deploy may already have displaced a service.
        is_a_retry = plan.history.unfinished and asks_for_more(plan.diff)
        for name, service in plan.diff.deployed_services.items():
            if name in plan.settings.services and not service.schedule:
                self._before[name] = service.replicas if is_a_retry else scheduled[name]

    def check(self, rolling_out: Collection[str], report: Report) -> bool:
        """Return True while a service may be waiting for room. Raises ReleaseError if it gets none.

        Call this once all rollouts have started. `rolling_out` has those that have not finished.
        """
        now = self._cluster.online_time()
        if rolling_out and now - self._checked_at < DIAGNOSIS_SECONDS:
            return True
        self._checked_at = now
        pods = self._cluster.all(Pod) if self._before else []
        displaced = self._find_displaced(pods)
        if not (displaced and self._are_all_nodes_ready()):
            self._settled_since = None
            return False
        if self._has_exiting_pods(pods, now) or not displaced.keys() >= set(rolling_out):
            self._settled_since = None
        elif self._settled_since is None:
            self._settled_since = now
        elif now - self._settled_since >= SCHEDULER_SECONDS:
            self.services = list(displaced)
            raise _explain_displacement(displaced)
        report(f"{', '.join(displaced)}: a pod is waiting for room on a node")
        return True

    def find_moved(self) -> list[str]:
        """Return the services that were working, and whose replacement pod is still starting.

        The result is empty while a declared node is not Ready.
        """
        if not self._before:
            return []
        earlier = {uid_of(pod) for pod in self._earlier_pods}
        unready = {label(pod) for pod in self._earlier_pods if not is_true(pod, "Ready")}
        starting = set()
        for pod in self._cluster.all(Pod):
            if node_of(pod) and uid_of(pod) not in earlier and not is_true(pod, "Ready"):
                starting.add(label(pod))
        moved = [name for name in self._before if name in starting - unready]
        return moved if moved and self._are_all_nodes_ready() else []

    def _find_displaced(self, pods: Collection[Pod]) -> dict[str, str]:
        """Return the scheduler's message for each service that has lost a pod for lack of room."""
        scheduled, displaced = _count_scheduled_by_service(pods), {}
        for pod in pods:
            name, scheduling = label(pod), condition(pod, "PodScheduled")
            if node_of(pod) or not scheduling or scheduled[name] >= self._before.get(name, 0):
                continue
            if "Insufficient" in (message := scheduling.message or ""):
                displaced[name] = message
        return displaced

    def _are_all_nodes_ready(self) -> bool:
        """Return True if every declared node is Ready.

        While one is missing, the primary service is meant to go first.
        """
        ready = {name_of(node) for node in self._cluster.all(Node) if is_true(node, "Ready")}
        return all(node.name in ready for node in self._plan.settings.cluster.nodes)

    def _has_exiting_pods(self, pods: Iterable[Pod], now: float) -> bool:
        """Return True if a terminating pod will still free its room. An upload can keep it long.

        This also notes when each pod was first seen terminating, from which its deadline counts.
        """
        deadlines = []
        for pod in filter(is_terminating, pods):
            since = self._terminating_since.setdefault(name_of(pod), now)
            deadlines.append(since + filled(filled(pod.spec).terminationGracePeriodSeconds))
        return any(now < deadline + EXIT_SECONDS for deadline in deadlines)


def _count_scheduled_by_service(pods: Iterable[Pod]) -> Counter[str]:
    """Count the pods that have a node and are not terminating, for each service."""
    return Counter(label(pod) for pod in pods if node_of(pod) and not is_terminating(pod))


def _explain_displacement(displaced: dict[str, str]) -> ReleaseError:
    error = ReleaseError(
        f"this release leaves no room on the nodes for a pod of {', '.join(displaced)}",
        f"lower a `memory`, `cpu` or `replicas` in the stack file, or add a node: {NODES_PAGE}",
        service=next(iter(displaced)),
    )
    for name, message in displaced.items():
        error.add_line(f"| {name}: {shorten_message(message)}")
    return error
