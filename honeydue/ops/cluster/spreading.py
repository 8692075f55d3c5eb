"""Spreads the public services over the nodes again, after a node has been emptied or lost.

Kubernetes spreads a service's pods only when it creates them, and never moves a running one. A node
that has returned would therefore stay empty, while the loss of another would stop most pods.
"""

from collections import Counter
from collections.abc import Sequence
from typing import Final

from lightkube.models.core_v1 import PodSpec
from lightkube.resources.apps_v1 import Deployment
from lightkube.resources.core_v1 import Node, Pod

from honeydue import suggest
from honeydue.clients.kubernetes.client import ALL_NAMESPACES
from honeydue.clients.kubernetes.objects import (
    active_pods,
    filled,
    in_app_namespace,
    is_true,
    name_of,
    node_of,
)
from honeydue.errors import OpsError
from honeydue.ops.cluster.restarting import restart_service
from honeydue.ops.pulumi.stack import Stack
from honeydue.ops.terminal import say_wrapped, warn
from honeydue.release.workloads import rollout
from honeydue.release.workloads.capacity import measure_free_room

_CORDON_TAINT: Final = "node.kubernetes.io/unschedulable"
"""Kubernetes removes this taint only a moment after the node has been uncordoned."""


def spread_pods(stack: Stack) -> None:
    """Restart each public service whose pods have crowded together. A failure only warns.

    Beside an unfinished deploy or database switch, a restart could replace working pods with those
    of the failed release, so this then only prints the command.
    """
    try:
        history = stack.history()
        public = [name for name, service in stack.services_of(history).items() if service.hosts]
        crowded = _find_crowded_services(stack, public)
    except OpsError as error:
        warn(f"could not check whether the pods are spread over the nodes: {error.what}")
        return
    if not crowded:
        say_wrapped("The public services are spread as evenly as the nodes allow.")
    for name in crowded:
        problem, restart = f"the pods of {name} have crowded together", suggest.ops("restart", name)
        if history.unfinished or history.switch:
            fix = f"once {suggest.ops('status')} reports no problem: {restart}"
            warn(f"{problem}, and were not restarted beside an unfinished change", fix)
            continue
        try:
            restart_service(stack, name)
        except OpsError as error:
            warn(f"{problem}, and their restart failed: {error.what}", suggest.ops("status"))
        else:
            say_wrapped(f"Restarted {name}, to spread its pods over the nodes again.")


def _find_crowded_services(stack: Stack, names: Sequence[str]) -> list[str]:
    """Return those of these services of which a restart would give an emptier node a pod."""
    cluster = stack.connect()
    nodes = list(filter(_accepts_pods, cluster.all(Node)))
    pods = cluster.all(Pod, ALL_NAMESPACES)
    return [
        name_of(deployment)
        for deployment in cluster.all(Deployment)
        if name_of(deployment) in names and _is_crowded(deployment, nodes, pods)
    ]


def _accepts_pods(node: Node) -> bool:
    spec = filled(node.spec)
    is_tainted = any(taint.key != _CORDON_TAINT for taint in spec.taints or ())
    return is_true(node, "Ready") and not (spec.unschedulable or is_tainted)


def _is_crowded(deployment: Deployment, nodes: Sequence[Node], pods: Sequence[Pod]) -> bool:
    """Return True if a node has room for one of these pods, and at least two fewer than another.

    A service whose `patch` chooses its nodes is never crowded. Nor is one that cannot be restarted
    without downtime, or whose rollout is paused.
    """
    own = active_pods(filter(in_app_namespace, pods), name_of(deployment))
    counts = Counter(node_of(pod) for pod in own)
    most = max((counts[name_of(node)] for node in nodes), default=0)
    emptier = [node for node in nodes if counts[name_of(node)] <= most - 2]
    spec = filled(deployment.spec)
    if not emptier or spec.paused or rollout.is_singleton(deployment):
        return False
    template = filled(spec.template.spec)
    if template.nodeName or template.nodeSelector or template.affinity:
        return False
    return any(_has_room(node, template, pods) for node in emptier)


def _has_room(node: Node, new: PodSpec, pods: Sequence[Pod]) -> bool:
    present = [filled(pod.spec) for pod in pods if node_of(pod) == name_of(node)]
    resources = filled(node.status).allocatable or {}
    return all(measure_free_room(node, [*present, new], resource) >= 0 for resource in resources)
