"""One look at production, for all checks of `status`."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

from honeydue.clients.cluster import Cluster, Node
from honeydue.clients.kubernetes import Object
from honeydue.config import services
from honeydue.config.middlewares import expected_statuses
from honeydue.errors import OpsError
from ops.cluster import drift, urls
from ops.cluster.diagnosis import KINDS
from ops.cluster.losses import Losses
from ops.cluster.maintenance import ForgedPlanError, MaintenancePlan, unfinished
from ops.lock import Operation, current
from ops.pulumi.changes import table_of
from ops.pulumi.history import PastRelease, timeline, updates
from ops.pulumi.stack import Stack
from ops.release.unfinished import Command, unfinished_release


@dataclass
class World:
    """A part stays empty when nobody tells it, and `silent` says why."""

    stack: Stack
    silent: dict[str, OpsError] = field(default_factory=dict)
    state: Mapping[str, Any] | None = None
    updates: Sequence[PastRelease] = ()
    answers: Sequence[urls.UrlAnswer] = ()
    losses: Losses | None = None
    cluster: Cluster | None = None
    objects: Mapping[str, Sequence[Object]] = field(default_factory=lambda: defaultdict(list))
    drifts: Sequence[drift.Drift] = ()
    nodes: Sequence[Node] = ()
    operation: Operation | None = None
    maintenance: MaintenancePlan | None = None
    forged: ForgedPlanError | None = None

    @cached_property
    def history(self) -> list[PastRelease]:
        return timeline(self.updates)

    @cached_property
    def table(self) -> services.Table:
        """That of the last update, or else that of the settings."""
        deployed = table_of(self.updates[0].config, self.stack.name) if self.updates else {}
        return deployed or table_of(self.stack.config(), self.stack.name)

    @cached_property
    def unfinished_release(self) -> Command | None:
        return unfinished_release(self.operation, self.updates, self.state, self.drifts)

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
            history = pool.submit(updates, stack, secrets=True)
            outputs = stack.outputs()
            world.state, world.updates = stack.state(), history.result()
        if not outputs.get("urls"):
            meant = expected_statuses(world.table)
            outputs = {"urls": services.urls(world.table), "expectedStatuses": meant}
        answers = pool.submit(urls.check_outputs, outputs)
        if world.state:
            losses = pool.submit(Losses.of, stack)
            with world.asking("the cluster"):
                _look_into(world, stack.connect())
            with world.asking("Hetzner"):
                world.losses = losses.result()
        world.answers = answers.result()
    return world


def _look_into(world: World, cluster: Cluster) -> None:
    missing = {
        name: Node(name, name in cluster.servers, ready=False, problem="it has not joined")
        for name in world.stack.outputs()["nodes"]
    }
    world.nodes = [*(missing | cluster.nodes()).values()]
    world.objects = cluster.get(*KINDS, "DaemonSet", "CronJob", "Job", namespace="")
    world.operation = current(cluster)
    try:
        world.maintenance = unfinished(cluster)
    except ForgedPlanError as error:
        world.forged = error
    world.cluster = cluster
    with world.asking("the comparison with the cluster"):
        world.drifts = drift.compare(world.stack, cluster)
