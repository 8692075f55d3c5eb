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
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import Annotated, Any, Final

import typer
from lightkube.resources import core_v1
from lightkube.resources.apps_v1 import DaemonSet

from honeydue.clients.cluster import WHERE_TO_LOOK, Node
from honeydue.clients.durations import ago
from honeydue.clients.hetzner import Resource
from honeydue.clients.kubernetes import SYSTEM, TRAEFIK_PODS
from honeydue.clients.objects import annotation, label, node_of
from honeydue.clients.waiting import wait_until
from honeydue.config.versions import K3S_PATTERN, NODE_IMAGE
from honeydue.errors import NoAnswerError, OpsError
from honeydue.hetzner.join_cluster import BOOT_SECONDS
from honeydue.k3s.releases import K3s, check_step, minor, numbers
from ops.cluster.lock import acquire_lock, break_cluster_lock
from ops.cluster.losses import Losses
from ops.cluster.maintenance import (
    MaintenancePlan,
    begin,
    end,
    mark_done,
    refuse_other_plan,
    unfinished,
)
from ops.command import BreakLock, Commands, StackOption, Yes
from ops.commands import rebuild
from ops.pulumi.changes import K3S
from ops.pulumi.settings import PartialSettings
from ops.pulumi.stack import Stack
from ops.terminal import confirmed, paint, phase, table
from ops.vendors import images, k3s
from ops.vendors.state import note_applied

WORK: Final = {
    "rebuild": ("rebuilt: the same server, a new system", "5 min"),
    "reboot": ("rebooted", "3 min"),
    "traefik": ("given its new Traefik", "1 min"),
}
ACTIONS: Final = {"rebuild": {"rebuild_server"}, "reboot": {"reboot_server", "reset_server"}}
"""Hetzner's names of these actions."""
AGAIN: Final = "run the same again: it goes on from here"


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
    choose: Callable[[Maintenance, Mapping[str, Node]], Mapping[str, str]],
    *,
    yes: bool,
    break_lock: bool,
) -> bool:
    """`choose` says what is done to which node."""
    if (losses := Losses.of(stack)).lost:
        raise OpsError(str(losses), "ops status")
    break_cluster_lock(stack, force=break_lock)
    with acquire_lock(stack, f"nodes {command}"):
        maintenance = Maintenance(stack)
        plan = unfinished(maintenance.cluster)
        refuse_other_plan(plan, command)
        nodes = maintenance.cluster.nodes()
        if plan:
            print(f"This goes on with what was begun {ago(plan.began)}.")
            steps, maintenance.k3s = plan.steps, K3s.read(plan.k3s or str(maintenance.k3s))
            check_step([node.k3s for node in nodes.values() if node.k3s], maintenance.k3s.version)
        else:
            steps = {
                name: f"{work} {nodes[name].boot_id}"
                for name, work in choose(maintenance, nodes).items()
            }
        # Kubernetes supports no agent that is newer than a manager.
        order = sorted(steps, key=lambda name: (name not in maintenance.cluster.servers, name))
        rebuilt = {name for name in steps if steps[name].startswith("rebuild")}
        if rebuilt:
            _check_new_nodes_would_work(stack, maintenance)
        if not _agreed(order, steps, yes=yes):
            return False
        if command == "upgrade":
            stack.set(K3S, str(maintenance.k3s))
        if len(maintenance.cluster.servers) == 1 and rebuilt & maintenance.cluster.servers.keys():
            print("The only manager has all of the cluster's data, so the cluster is made anew.")
            return rebuild.run(stack, anew=True, yes=yes, break_lock=break_lock)
        _carry_out(
            maintenance,
            plan or begin(maintenance.cluster, command, steps, str(maintenance.k3s)),
            order,
        )
        if command == "upgrade":
            note_applied(stack, {K3S: str(maintenance.k3s)})
    return True


def _check_new_nodes_would_work(stack: Stack, maintenance: Maintenance) -> None:
    """A rebuild deletes the node's K3s, and its copies of the images."""
    with rebuild.before_a_deletion():
        k3s.verify(maintenance.k3s)
        if gone := images.missing(stack, maintenance.cluster):
            raise OpsError(f"a new node could not pull {gone[0]}", "ops status")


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
            maintenance.do(work, name, boot_id)
        except OpsError as error:
            raise OpsError(error.what, error.fix or AGAIN) from None
        mark_done(maintenance.cluster, name)
    end(maintenance.cluster)


# One node


class Maintenance:
    """Each step first checks whether it is already done."""

    def __init__(self, stack: Stack) -> None:
        self.cluster = stack.connect()
        self.began = datetime.now(UTC)
        self._stack, self._settings = stack, PartialSettings(stack)
        self.k3s = self._settings.k3s
        self._hetzner = self._settings.hetzner()

    def do(self, work: str, name: str, boot_id: str) -> None:
        {"rebuild": self.rebuild, "reboot": self.reboot, "traefik": self.renew}[work](name, boot_id)

    def reboot(self, name: str, boot_id: str) -> None:
        if not self._is_requested("reboot", name):
            self._leave(name, for_good=False)
            with phase("Hetzner reboots it"):
                # A system that hangs does not hear that it should reboot.
                how = "reboot" if self.cluster.nodes()[name].ready else "reset"
                self._hetzner.act("servers", self._server(name), how)
        self._come_back(name, boot_id)

    def rebuild(self, name: str, boot_id: str) -> None:
        if not self._is_requested("rebuild", name):
            with phase("preparing the new system"):
                user_data = self._stack.planned_outputs("honeydue:hetzner:Servers")["userData"]
                if name not in user_data:  # its entry was deleted meanwhile
                    return
                new = self._stack.reveal(user_data[name])
            if self.k3s.sha256 not in new:
                raise OpsError(
                    f"{K3S} has changed meanwhile", f"pulumi config set {K3S} {self.k3s}"
                )
            self._leave(name, for_good=True)
            with phase("it leaves etcd, and Hetzner rebuilds it"):
                server = self._server(name)
                self._hetzner.protect("servers", server, on=False)
                self.cluster.remove(name)
                self._hetzner.act("servers", server, "rebuild", image=NODE_IMAGE, user_data=new)
        self._come_back(name, boot_id)

    def renew(self, name: str, _boot_id: str) -> None:
        """A drain terminates its Traefik too, and Kubernetes starts the new one."""
        self._leave(name, for_good=False)
        self._come_back(name, "")

    def _leave(self, name: str, *, for_good: bool) -> None:
        """Takes users and pods off the node. If that fails, the node gets them back."""
        node = self.cluster.nodes().get(name)
        try:
            with phase("can the others do without it?"):
                self.cluster.require_quorum_without(name, leaves=for_good)
            with phase("Cloudflare sends users to the others"):
                self._send_users(name, serves=False)
                self._stack.changes.append(name)
            if node and node.ready:
                with phase("its pods start elsewhere"):
                    self.cluster.drain(name)
                    self.cluster.require_quorum_without(name, leaves=for_good)  # still?
        except OpsError:
            with suppress(OpsError):
                end(self.cluster)
                if node and node.ready:
                    self.cluster.patch(core_v1.Node, name, spec={"unschedulable": None})
                    self._send_users(name, serves=True)
            raise

    def _come_back(self, name: str, boot_id: str) -> None:
        self._stack.changes.append(name)

        def problems() -> list[str]:
            node = self.cluster.nodes().get(name)
            if node is None or node.boot_id == boot_id:
                return [f"{name} has not started"]
            return [node.problem] if node.problem else []

        with phase("it is healthy again"):
            self._send_users(name, serves=False)  # An interrupted run may have sent them back.
            _wait_for_node(problems)
            # A pod from before the boot is reported as Ready until the kubelet corrects that, and a
            # Traefik that is starting has no certificate. Only a new pod's status is certain.
            self.cluster.terminate_traefik(name)
            _wait_for_node(lambda: self.cluster.unready_pods(name))
            self._hetzner.protect("servers", self._server(name), on=self._settings.protect)
            self.cluster.patch(core_v1.Node, name, spec={"unschedulable": None})
        with phase("Cloudflare sends users to it again"):
            self._send_users(name, serves=True)

    def _send_users(self, name: str, *, serves: bool) -> None:
        """Renames the node's DNS records, `api.…` to `honeydue-2.api.…` and back. They keep their
        ids, so the state stays right, and `pulumi refresh` and `up` repair what is left half done.
        """
        prefix, cloudflare = f"{name}.", self._settings.cloudflare()
        own = {entry["id"] for entry in records(self._stack.export(), name)}
        cloudflare.rename(
            (record, prefix * (not serves) + record["name"].removeprefix(prefix))
            for record in cloudflare.records()
            if record["id"] in own
        )

    # Hetzner

    def _server(self, name: str) -> Resource:
        server = self._hetzner.named("servers", name)
        if server is None:
            raise OpsError(f"Hetzner has no server {name}", "ops status")
        return server

    def _is_requested(self, work: str, name: str) -> bool:
        """True when Hetzner has done this since the plan was made, and the node may still start by
        it. Otherwise it is ordered again."""
        since = max(self.began, datetime.now(UTC) - timedelta(seconds=BOOT_SECONDS))
        path = f"/servers/{self._server(name)['id']}/actions?sort=id:desc"
        return any(
            action["command"] in ACTIONS[work]
            and action["status"] != "error"
            and datetime.fromisoformat(action["started"]) >= since
            for action in self._hetzner.call("GET", path)["actions"]
        )

    # What is behind

    def behind(self, nodes: Mapping[str, Node]) -> dict[str, tuple[str, str]]:
        """Node → what brings it up to date, and why."""
        servers = {server["name"]: server for server in self._hetzner.all("servers")}
        old_traefik = self._old_traefik()
        work = {}
        for name, node in nodes.items():
            image = (servers.get(name, {}).get("image") or {}).get("name", NODE_IMAGE)
            newest = newest_kernel(self._log(name)) or node.kernel
            if numbers(node.k3s) < numbers(self.k3s.version):
                work[name] = "rebuild", f"K3s {self.k3s.version}"
            elif image != NODE_IMAGE:
                work[name] = "rebuild", NODE_IMAGE
            elif newest != node.kernel:
                work[name] = "reboot", f"kernel {newest.removesuffix('-generic')}"
            elif name in old_traefik:
                work[name] = "traefik", "Traefik"
        return work

    def _log(self, name: str) -> str:
        """/var/log/dpkg.log, which names each installed kernel. It begins anew each month."""
        logs = (f"/api/v1/nodes/{name}/proxy/logs/dpkg.log{end}" for end in (".1", ""))
        return "".join(map(self.cluster.text, logs))

    def _old_traefik(self) -> set[str]:
        """Nodes whose Traefik is older than its DaemonSet."""
        traefik = self.cluster.find(DaemonSet, "traefik", SYSTEM)
        newest = traefik and annotation(traefik, "deprecated.daemonset.template.generation")
        pods = self.cluster.all(core_v1.Pod, SYSTEM, labels=TRAEFIK_PODS) if newest else []
        return {node_of(pod) for pod in pods if label(pod, "pod-template-generation") != newest}


def _wait_for_node(problems: Callable[[], list[str]]) -> None:
    def check() -> list[str]:
        try:
            return problems()
        except NoAnswerError:  # etcd may choose another leader just now
            return ["the cluster does not answer"]

    if left := wait_until(check, BOOT_SECONDS):
        raise OpsError("; ".join(left), f"{WHERE_TO_LOOK}, then {AGAIN}")


def newest_kernel(log: str) -> str:
    """The newest kernel in a dpkg.log. Empty when the log names none."""
    installed = re.findall(r" status installed linux-image-(\d\S*?)(?::\w+)? ", log)
    return str((installed or [""])[-1])


def records(state: Mapping[str, Any], node: str) -> Iterator[dict[str, Any]]:
    """The node's DNS records, as Pulumi's state has them."""
    for entry in state["resources"]:
        mine = str((entry.get("inputs") or {}).get("comment")).startswith(f"{node}, ")
        if mine and entry["type"] == "cloudflare:index/dnsRecord:DnsRecord":
            yield entry
