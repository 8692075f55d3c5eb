"""One look at production, for all checks of `status`."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from typing import Any

from honeydue import stacks
from honeydue.errors import OpsError
from ops.common import urls
from ops.common.cluster import Cluster, Object, dig, is_true, name_of
from ops.common.diagnosis import KINDS
from ops.common.history import Release, releases
from ops.common.losses import Losses
from ops.common.maintenance import Plan, unfinished
from ops.common.operation import Operation, current
from ops.common.stack import Stack


@dataclass(frozen=True)
class NodeHealth:
    name: str
    problem: str  # "" when it is healthy
    said: str  # by its API server
    cordoned: bool


@dataclass
class World:
    """A part stays empty when nobody tells it, and `silent` says why."""

    stack: Stack
    silent: dict[str, OpsError] = field(default_factory=dict)
    state: Mapping[str, Any] | None = None
    history: Sequence[Release] = ()
    answers: Sequence[urls.Answer] = ()
    losses: Losses | None = None
    cluster: Cluster | None = None
    objects: Mapping[str, Sequence[Object]] = field(default_factory=lambda: defaultdict(list))
    nodes: Sequence[NodeHealth] = ()
    operation: Operation | None = None
    maintenance: Plan | None = None

    @contextmanager
    def asking(self, whom: str) -> Iterator[None]:
        try:
            yield
        except OpsError as error:
            self.silent[whom] = error


@contextmanager
def look(stack: Stack) -> Iterator[World]:
    world, outputs = World(stack), {}
    with ThreadPoolExecutor(16) as pool, ExitStack() as opened:  # the threads only wait
        with world.asking("Pulumi's state"):
            state, history = pool.submit(stack.export), pool.submit(releases, stack, secrets=True)
            outputs = stack.outputs()
            world.state, world.history = state.result(), history.result()
        answers = pool.submit(urls.check, outputs.get("urls") or _urls_in_settings(stack))
        if world.state:
            losses = pool.submit(Losses.of, stack)
            with world.asking("the cluster"):
                _look_into(world, opened.enter_context(Cluster.open(stack)), pool)
            with world.asking("Hetzner"):
                world.losses = losses.result()
        world.answers = answers.result()
        yield world


def _urls_in_settings(stack: Stack) -> dict[str, str]:
    dns = stack.config().get("honeydue:dns") or {}
    hosts = (stacks.hosts(stack.name, dns["zone"]) if "zone" in dns else {}) | dns
    return {name: f"https://{hosts[name]}" for name in stacks.HOSTS if name in hosts}


def _look_into(world: World, cluster: Cluster, pool: ThreadPoolExecutor) -> None:
    health = pool.map(cluster.health, cluster.servers)
    world.objects = cluster.get(*KINDS, "daemonsets", everywhere=True)
    faults = dict(zip(cluster.servers, health, strict=True))
    known = {name_of(each): each for each in world.objects["Node"]}
    names = (*cluster.servers, *cluster.workers)
    world.nodes = [_health(name, known.get(name), faults.get(name)) for name in names]
    world.operation, world.maintenance = current(cluster), unfinished(cluster)
    world.cluster = cluster


def _health(name: str, node: Object, fault: str | None) -> NodeHealth:
    """`fault`: of its API server. A worker has None."""
    problem = ""
    if not is_true(node, "Ready"):
        problem = "not Ready"
    elif fault is not None and (fault or not is_true(node, "EtcdIsVoter")):
        problem = "not healthy"
    return NodeHealth(name, problem, fault or "", bool(dig(node, "spec", "unschedulable")))
