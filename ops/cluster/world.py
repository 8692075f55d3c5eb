"""One look at production, for all checks of `status`."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

from honeydue.config import stacks
from honeydue.errors import OpsError
from honeydue.k3s.cluster import Cluster, Node
from honeydue.kubernetes.client import Object
from ops.cluster import urls
from ops.cluster.diagnosis import KINDS
from ops.cluster.losses import Losses
from ops.cluster.maintenance import MaintenancePlan, unfinished
from ops.cluster.operation import Operation, current
from ops.pulumi.history import PastRelease, releases
from ops.pulumi.stack import Stack


@dataclass
class World:
    """A part stays empty when nobody tells it, and `silent` says why."""

    stack: Stack
    silent: dict[str, OpsError] = field(default_factory=dict)
    state: Mapping[str, Any] | None = None
    history: Sequence[PastRelease] = ()
    answers: Sequence[urls.UrlAnswer] = ()
    losses: Losses | None = None
    cluster: Cluster | None = None
    objects: Mapping[str, Sequence[Object]] = field(default_factory=lambda: defaultdict(list))
    nodes: Sequence[Node] = ()
    operation: Operation | None = None
    maintenance: MaintenancePlan | None = None

    @contextmanager
    def asking(self, whom: str) -> Iterator[None]:
        try:
            yield
        except OpsError as error:
            self.silent[whom] = error


def look(stack: Stack) -> World:
    world, outputs = World(stack), {}
    with ThreadPoolExecutor() as pool:
        with world.asking("Pulumi's state"):
            state, history = pool.submit(stack.export), pool.submit(releases, stack, secrets=True)
            outputs = stack.outputs()
            world.state, world.history = state.result(), history.result()
        answers = pool.submit(urls.check, outputs.get("urls") or _urls_in_settings(stack))
        if world.state:
            losses = pool.submit(Losses.of, stack)
            with world.asking("the cluster"):
                _look_into(world, stack.connect())
            with world.asking("Hetzner"):
                world.losses = losses.result()
        world.answers = answers.result()
    return world


def _urls_in_settings(stack: Stack) -> dict[str, str]:
    dns = stack.config().get("honeydue:dns") or {}
    hosts = (stacks.hosts(stack.name, dns["zone"]) if "zone" in dns else {}) | dns
    return {name: f"https://{hosts[name]}" for name in stacks.HOSTS if name in hosts}


def _look_into(world: World, cluster: Cluster) -> None:
    missing = {
        name: Node(name, name in cluster.servers, ready=False, problem="it has not joined")
        for name in world.stack.outputs()["nodes"]
    }
    world.nodes = [*(missing | cluster.nodes()).values()]
    world.objects = cluster.get(*KINDS, "DaemonSet", namespace="")
    world.operation, world.maintenance = current(cluster), unfinished(cluster)
    world.cluster = cluster
