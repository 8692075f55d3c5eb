"""`ops nodes`: what each node runs, and its maintenance, unnoticed by users.

    upgrade [v1.37] K3s, Ubuntu and Traefik, on every node that is behind
    restart [NAME]  reboots all nodes, or one; K3s then renews its certificates
    replace NAME    sets a node up anew, on the same server with the same addresses

One node after the other: etcd can do without it → Cloudflare leaves it out → its pods start
elsewhere → Hetzner rebuilds or reboots it → it is healthy → Cloudflare sends users again.

The plan is an object in the cluster. After a kill the same command goes on with it, on any machine.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Annotated, Final

import typer

from honeydue.clients.cluster import Node
from honeydue.clients.durations import ago
from honeydue.config.versions import K3S_PATTERN
from honeydue.errors import OpsError, UnreachableError
from honeydue.k3s.releases import K3s, check_step, minor, numbers
from ops.cluster.lock import acquire_lock, break_cluster_lock
from ops.cluster.losses import Losses
from ops.cluster.maintenance import (
    MaintenancePlan,
    create_plan,
    delete_plan,
    mark_done,
    refuse_other_plan,
    unfinished,
)
from ops.cluster.node_steps import AGAIN, Maintenance
from ops.command import BreakLock, Commands, StackOption, Yes
from ops.pulumi.settings import K3S
from ops.pulumi.stack import Stack
from ops.rebuild.plan import Options
from ops.rebuild.steps import rebuild
from ops.terminal import confirmed, paint, table
from ops.vendors import images, k3s
from ops.vendors.state import note_applied

WORK: Final = {
    "rebuild": ("rebuilt: the same server, a new system", "5 min"),
    "reboot": ("rebooted", "3 min"),
    "traefik": ("given its new Traefik", "1 min"),
}

Choice = Callable[[Maintenance, Mapping[str, Node]], Mapping[str, str]]
"""Says what is done to which node."""


# The commands. Each returns False when the operator has answered with no.


app = Commands()


@app.add
def list_(stack: StackOption) -> None:
    """What each node runs, and what is behind."""
    maintenance = Maintenance(stack)
    nodes = maintenance.cluster.nodes()
    behind = maintenance.behind(nodes)
    rows = [
        (
            name,
            paint(node.problem, "red") if node.problem else paint("healthy", "green"),
            node.k3s,
            node.kernel.removesuffix("-generic"),
            paint(behind[name][1], "yellow") if name in behind else "-",
        )
        for name, node in nodes.items()
    ]
    print(table(("Node", "State", "K3s", "Kernel", "Behind"), rows))
    if behind:
        print("To bring them up to date: ops nodes upgrade")


@app.add
def upgrade(
    stack: StackOption,
    version: Annotated[
        str, typer.Argument(help="Of K3s, such as v1.37.", show_default="the minor one that runs")
    ] = "",
    *,
    yes: Yes = False,
    break_lock: BreakLock = False,
) -> bool:
    """Bring K3s, Ubuntu and Traefik up to date, node by node."""
    if version and not re.fullmatch(rf"v1\.\d+|{K3S_PATTERN}", version):
        raise OpsError(f"{version} is no version of K3s", "write it as v1.37, or as v1.37.2+k3s1")

    def choose(maintenance: Maintenance, nodes: Mapping[str, Node]) -> dict[str, str]:
        running = [node.k3s for node in nodes.values() if node.k3s]
        channel = version or f"v1.{max(map(minor, running))}"
        check_step(running, channel)
        maintenance.k3s = k3s.newest(channel, maintenance.k3s)
        oldest = min(running, key=numbers)
        print(f"K3s {oldest} runs. The newest of {channel}: {maintenance.k3s.version}")
        return {name: work for name, (work, _) in maintenance.behind(nodes).items()}

    return run(stack, "upgrade", choose, yes=yes, break_lock=break_lock)


@app.add
def restart(
    stack: StackOption,
    name: Annotated[str, typer.Argument()] = "",
    *,
    yes: Yes = False,
    break_lock: BreakLock = False,
) -> bool:
    """Reboot all nodes, or one: a new kernel, and renewed certificates."""

    def choose(_: Maintenance, nodes: Mapping[str, Node]) -> dict[str, str]:
        return dict.fromkeys([_named(nodes, name)] if name else nodes, "reboot")

    return run(
        stack, f"restart {name}" if name else "restart", choose, yes=yes, break_lock=break_lock
    )


@app.add
def replace(
    stack: StackOption, name: str, *, yes: Yes = False, break_lock: BreakLock = False
) -> bool:
    """Set a node up anew, on the same server with the same addresses."""

    def choose(_: Maintenance, nodes: Mapping[str, Node]) -> dict[str, str]:
        return {_named(nodes, name): "rebuild"}

    return run(stack, f"replace {name}", choose, yes=yes, break_lock=break_lock)


def _named(nodes: Mapping[str, Node], name: str) -> str:
    if name not in nodes:
        raise OpsError(f"there is no node {name}", f"take one of {', '.join(nodes)}")
    return name


# The plan


def run(
    stack: Stack,
    command: str,
    choose: Choice,
    *,
    yes: bool,
    break_lock: bool,
) -> bool:
    """Plan the maintenance or go on with it, ask, and carry it out."""
    if (losses := Losses.of(stack)).lost:
        raise OpsError(str(losses), "ops status")
    break_cluster_lock(stack, force=break_lock)
    with acquire_lock(stack, f"nodes {command}"):
        maintenance = Maintenance(stack)
        plan = unfinished(maintenance.cluster)
        refuse_other_plan(plan, command)
        steps = _resume(maintenance, plan) if plan else _choose_steps(maintenance, choose)
        managers = maintenance.cluster.servers.keys()
        # Kubernetes supports no agent that is newer than a manager.
        order = sorted(steps, key=lambda name: (name not in managers, name))
        rebuilt = _check_rebuilt_nodes(stack, maintenance, steps)
        if not _agreed(order, steps, yes=yes):
            return False
        version = str(maintenance.k3s)
        if command == "upgrade":
            stack.settings.set(K3S, version)
        if len(managers) == 1 and rebuilt & managers:
            return _make_the_cluster_anew(stack, yes=yes, break_lock=break_lock)
        _carry_out(
            maintenance, plan or create_plan(maintenance.cluster, command, steps, version), order
        )
        if command == "upgrade":
            note_applied(stack, {K3S: version})
    return True


def _resume(maintenance: Maintenance, plan: MaintenancePlan) -> Mapping[str, str]:
    print(f"This goes on with what was begun {ago(plan.began)}.")
    maintenance.k3s = K3s.read(plan.k3s or str(maintenance.k3s))
    running = [node.k3s for node in maintenance.cluster.nodes().values() if node.k3s]
    check_step(running, maintenance.k3s.version)
    return plan.steps


def _choose_steps(maintenance: Maintenance, choose: Choice) -> Mapping[str, str]:
    nodes = maintenance.cluster.nodes()
    chosen = choose(maintenance, nodes)
    return {name: f"{work} {nodes[name].boot_id}" for name, work in chosen.items()}


def _make_the_cluster_anew(stack: Stack, *, yes: bool, break_lock: bool) -> bool:
    print("The only manager has all of the cluster's data, so the cluster is made anew.")
    return rebuild(stack, Options(yes=yes, break_lock=break_lock), reinstall_all=True)


def _check_rebuilt_nodes(
    stack: Stack, maintenance: Maintenance, steps: Mapping[str, str]
) -> set[str]:
    """Return the nodes that lose their K3s and images. Refuse if they could get no new ones."""
    rebuilt = {name for name in steps if steps[name].startswith("rebuild")}
    if rebuilt:
        try:
            k3s.verify(maintenance.k3s)
            if gone := images.missing(stack, maintenance.cluster):
                raise OpsError(f"a new node could not pull {gone[0]}", "ops status")
        except UnreachableError as error:
            what = f"no server was reinstalled, because it might not start: {error.what}"
            raise OpsError(what, "rerun the command later") from None
    return rebuilt


def _agreed(order: list[str], steps: Mapping[str, str], *, yes: bool) -> bool:
    if not order:
        print("Every node is up to date.")
        return True
    rows = [(name, *WORK[steps[name].split()[0]]) for name in order]
    print(table(("One by one", "is", "in about"), rows))
    return confirmed("Begin?", yes=yes)


def _carry_out(maintenance: Maintenance, plan: MaintenancePlan, order: list[str]) -> None:
    maintenance.began = plan.began
    for name in order:
        print(paint(f"\n{name}", "bold"))
        work, _, boot_id = plan.steps[name].partition(" ")
        try:
            maintenance.maintain_node(work, name, boot_id)
        except OpsError as error:
            raise OpsError(error.what, error.fix or AGAIN) from None
        mark_done(maintenance.cluster, name)
    delete_plan(maintenance.cluster)
