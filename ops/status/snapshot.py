"""The state of production at one moment, for all checks of `status`."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

from honeydue.clients import urls
from honeydue.clients.cluster import Cluster, Node
from honeydue.clients.diagnosis import KINDS
from honeydue.clients.kubernetes import Object
from honeydue.config import services
from honeydue.config.middlewares import expected_statuses
from honeydue.errors import OpsError
from ops.cluster import drift
from ops.cluster.losses import Losses
from ops.cluster.maintenance import ForgedPlanError, MaintenancePlan, unfinished
from ops.lock import Operation, current
from ops.pulumi.changes import table_of
from ops.pulumi.history import PastRelease, timeline, updates
from ops.pulumi.stack import Stack
from ops.release.unfinished import Command, unfinished_release


@dataclass
class Snapshot:
    """A field stays empty if its source failed; `silent` has the error."""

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
        of_the_update = table_of(self.updates[0].config, self.stack.name) if self.updates else {}
        return of_the_update or table_of(self.stack.config(), self.stack.name)

    @cached_property
    def unfinished_release(self) -> Command | None:
        return unfinished_release(self.operation, self.updates, self.state, self.drifts)

    @contextmanager
    def asking(self, whom: str) -> Iterator[None]:
        try:
            yield
        except OpsError as error:
            self.silent[whom] = error


def take_snapshot(stack: Stack) -> Snapshot:
    """Asks Pulumi, the cluster, Hetzner and the public URLs at once."""
    snapshot, outputs = Snapshot(stack), {}
    with ThreadPoolExecutor() as pool:
        with snapshot.asking("Pulumi's state"):
            history = pool.submit(updates, stack, secrets=True)
            outputs = stack.outputs()
            snapshot.state, snapshot.updates = stack.state(), history.result()
        if not outputs.get("urls"):
            meant = expected_statuses(snapshot.table)
            outputs = {"urls": services.urls(snapshot.table), "expectedStatuses": meant}
        answers = pool.submit(urls.check_outputs, outputs)
        if snapshot.state:
            losses = pool.submit(Losses.of, stack)
            with snapshot.asking("the cluster"):
                _read_cluster(snapshot, stack.connect())
            with snapshot.asking("Hetzner"):
                snapshot.losses = losses.result()
        snapshot.answers = answers.result()
    return snapshot


def _read_cluster(snapshot: Snapshot, cluster: Cluster) -> None:
    missing = {
        name: Node(name, name in cluster.servers, ready=False, problem="it has not joined")
        for name in snapshot.stack.outputs()["nodes"]
    }
    snapshot.nodes = [*(missing | cluster.nodes()).values()]
    snapshot.objects = cluster.get(*KINDS, "DaemonSet", "CronJob", "Job", namespace="")
    snapshot.operation = current(cluster)
    try:
        snapshot.maintenance = unfinished(cluster)
    except ForgedPlanError as error:
        snapshot.forged = error
    snapshot.cluster = cluster
    with snapshot.asking("the comparison with the cluster"):
        snapshot.drifts = drift.compare(snapshot.stack, cluster)
