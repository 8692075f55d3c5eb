"""The cluster as its own API servers show it, and how a node leaves it.

cluster = Cluster(kubeconfig)
cluster.nodes()                its nodes, each with its problem
cluster.drain("honeydue-2")    its pods run elsewhere
cluster.remove("honeydue-2")   it is no member of etcd any more
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Any, Final
from urllib.parse import urlsplit

from lightkube.core.client import LabelSelector
from lightkube.models.core_v1 import NodeStatus
from lightkube.models.meta_v1 import ObjectMeta
from lightkube.resources import core_v1
from lightkube.resources.apps_v1 import DaemonSet, Deployment
from lightkube.resources.core_v1 import Pod

from honeydue import commands
from honeydue.clients.kubernetes import (
    ALL_NAMESPACES,
    HANDS_OVER,
    SYSTEM,
    TRAEFIK_PODS,
    Kubernetes,
    Response,
    path,
)
from honeydue.clients.objects import (
    has_ended,
    is_terminating,
    is_true,
    label,
    metadata,
    name_of,
    namespace_of,
    uid_of,
)
from honeydue.clients.waiting import Report, no_report, wait_until, waiting_for
from honeydue.config.timeouts import GRACE_SECONDS
from honeydue.errors import NodeError, UnreachableError

ETCD: Final = "node-role.kubernetes.io/etcd"
"""The label of a manager."""
JOIN_SECONDS: Final = 60
"""A node that has just started may still join etcd."""
DRAIN_SECONDS: Final = 3 * GRACE_SECONDS
"""The time for pods to start elsewhere, and for uploads to end here."""
WHERE_TO_LOOK: Final = (
    "read its boot log. At https://console.hetzner.cloud, select the server, reset the root "
    "password under Rescue, and log in at its console (>_). There, run `journalctl -u k3s` and "
    "`tail /var/log/cloud-init-output.log`"
)


@dataclass(frozen=True)
class Node:
    """`problem`: why it is not healthy; "" when it is."""

    name: str
    manager: bool
    ready: bool
    problem: str
    cordoned: bool = False
    k3s: str = ""
    kernel: str = ""
    boot_id: str = ""  # another one after each start of the machine


def quorum_problem(nodes: Mapping[str, Node], name: str, *, leaves: bool) -> str:
    """Says why this manager has to stay, so that etcd keeps its majority. Empty: it may go.

    `leaves`: it is removed from etcd for good. Otherwise it only restarts, and counts as a dead
    member until then.
    """
    if name not in nodes or not nodes[name].manager:
        return ""
    others = [node for node in nodes.values() if node.manager and node.name != name]
    if not others:
        return "it is the only manager, and has all of the cluster's data" if leaves else ""
    return _majority_problem(others, members=len(others) if leaves else len(others) + 1)


def _majority_problem(others: Sequence[Node], members: int) -> str:
    unhealthy = [f"{node.name}: {node.problem}" for node in others if node.problem]
    if 2 * (len(others) - len(unhealthy)) > members:
        return ""
    return f"etcd would have no majority without it. {'; '.join(unhealthy) or 'It has two members'}"


def _problem(node: core_v1.Node, readyz: Response | None) -> str:
    """`readyz`: what a manager's own API server says. The cluster itself notices only after 40 s
    that a node is gone, and never that it has no vote any more."""
    if readyz is not None:
        if failed := re.findall(r"^\[-\](\S+)", readyz.text, re.MULTILINE):
            return f"its API server is not ready: {', '.join(failed)}"
        if not readyz.ok:
            return f"its API server answers {readyz.status}" if readyz.status else readyz.text
        if not is_true(node, "EtcdIsVoter"):
            return "it has no vote in etcd yet"
    return "" if is_true(node, "Ready") else "it is not Ready"


def _describe(node: core_v1.Node, readyz: Response | None) -> Node:
    """`readyz` is None for an agent."""
    system = (node.status or NodeStatus()).nodeInfo
    described = Node(
        name=name_of(node),
        manager=readyz is not None,
        ready=is_true(node, "Ready"),
        cordoned=bool(node.spec and node.spec.unschedulable),
        problem=_problem(node, readyz),
    )
    if not system:
        return described
    return replace(
        described,
        k3s=_matching_or_empty(r"v1\.\d+\.[\w.+-]+", system.kubeletVersion),
        kernel=_matching_or_empty(r"[\w.+~-]+", system.kernelVersion),
        boot_id=system.bootID,
    )


class Cluster(Kubernetes):
    """The Kubernetes client, with the health of nodes, their drain and their removal."""

    @waiting_for("the nodes")
    def nodes(self) -> dict[str, Node]:
        """Every node that the cluster knows, and members of etcd without one. Raises
        UnreachableError."""
        listed = self.all(core_v1.Node)
        # All at once: one that is gone is waited for until the time-out.
        with ThreadPoolExecutor(len(listed) or 1) as pool:
            described = map(_describe, listed, pool.map(self._readiness, listed))
            nodes = {node.name: node for node in described}
        for name in self._members().keys() - nodes.keys():
            why = "it is a member of etcd, and no node"
            nodes[name] = Node(name, manager=True, ready=False, problem=why)
        return nodes

    def join_problems(self, names: Collection[str]) -> list[str]:
        """The reasons why `up` still has to wait for these nodes."""
        try:
            nodes = self.nodes()
        except UnreachableError as error:
            return [error.what]
        unknown = "the cluster does not know it yet"
        problems = {name: nodes[name].problem if name in nodes else unknown for name in names}
        return [f"{name}: {problem}" for name, problem in problems.items() if problem]

    def unready_pods(self, name: str) -> list[str]:
        """Looks only at the pods that every node has, such as Traefik's. A DaemonSet makes its pod
        after the node is Ready, so Traefik's counts as unready while it is missing."""
        if not self._traefik_pods(name) and self.find(DaemonSet, "traefik", SYSTEM):
            return [f"{name} has no pod of Traefik yet"]
        return [
            f"{name_of(pod)} is not ready"
            for pod in self._pods(name)
            if _is_daemon(pod) and not is_true(pod, "Ready")
        ]

    def create_bootstrap_token(self, key: str) -> bool:
        """Tells the cluster the key with which agents join
        (kubernetes.io/docs/reference/access-authn-authz/bootstrap-tokens)."""
        id_, _, secret = key.partition(".")
        token = {
            "metadata": {"name": f"bootstrap-token-{id_}"},
            "type": "bootstrap.kubernetes.io/token",
            "stringData": {
                "description": "honeyDue's agents join with it",
                "token-id": id_,
                "token-secret": secret,
                "usage-bootstrap-authentication": "true",
            },
        }
        answer = self.try_request("POST", "/api/v1/namespaces/kube-system/secrets", token)
        return answer.status in (201, 409)  # 409: it knows the key already

    # How a node leaves

    def require_quorum_without(
        self, name: str, report: Report = no_report, *, leaves: bool
    ) -> None:
        """Waits for the others, which may be starting. Raises NodeError."""

        def why_not() -> list[str]:
            why = quorum_problem(self.nodes(), name, leaves=leaves)
            if not why and not self._ask_etcd().status:  # A member may have no Node.
                why = "etcd does not say who its members are"
            return [why] if why else []

        _wait(f"{name} is needed", why_not, JOIN_SECONDS, report)

    def drain(self, name: str, report: Report = no_report) -> None:
        """As `kubectl drain`: cordons the node and evicts its pods, one of a service at a time.
        Then its Traefik terminates, after its last request. Raises NodeError."""
        self.patch(core_v1.Node, name, spec={"unschedulable": True})
        self._hand_over(name, report)
        _wait(f"{name} cannot be drained", lambda: self._evict(name), DRAIN_SECONDS, report)
        self.terminate_traefik(name, report)

    def terminate_traefik(self, name: str, report: Report = no_report) -> None:
        """Deletes the node's pod of Traefik, and waits until it is gone. The DaemonSet then makes a
        new one. Raises NodeError."""
        old = {uid_of(pod) for pod in self._traefik_pods(name)}

        def left() -> list[str]:
            pods = [pod for pod in self._traefik_pods(name) if uid_of(pod) in old]
            for pod in pods:
                if not is_terminating(pod):
                    self.try_request("DELETE", _path(pod))
            return [name_of(pod) for pod in pods]

        _wait(f"Traefik does not terminate on {name}", left, DRAIN_SECONDS, report)

    def _hand_over(self, name: str, report: Report) -> None:
        """In a drain, a new pod starts when the old one is gone. In a rollout it starts before.
        Without another node, the pod stays, and so has its disk again after a reboot."""
        if len(self.all(core_v1.Node)) == 1:
            return

        def left() -> list[Pod]:
            return [pod for pod in self._pods(name, {HANDS_OVER: "true"}) if not has_ended(pod)]

        for pod in left():
            if not is_terminating(pod):
                now = {"kubectl.kubernetes.io/restartedAt": datetime.now(UTC).isoformat()}
                spec = {"template": {"metadata": {"annotations": now}}}
                self.patch(Deployment, label(pod), namespace_of(pod), spec=spec)
        _wait(
            f"no other node takes over from {name}",
            lambda: [*map(name_of, left())],
            DRAIN_SECONDS,
            report,
        )

    def _evict(self, name: str) -> list[str]:
        """The pods that are left. A PodDisruptionBudget may refuse an eviction for now."""
        left = [
            pod
            for pod in self._pods(name)
            if not (has_ended(pod) or _is_daemon(pod) or label(pod, HANDS_OVER))
        ]
        for pod in left:
            if not is_terminating(pod):
                about = {"name": name_of(pod), "namespace": namespace_of(pod)}
                eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": about}
                self.try_request("POST", f"{_path(pod)}/eviction", eviction)
        return [name_of(pod) for pod in left]

    def remove(self, name: str, report: Report = no_report) -> None:
        """Deletes the Node. K3s then removes its member from etcd, and keeps the Node until that is
        done (k3s-io/k3s, pkg/etcd/member_controller.go)."""
        node = path(core_v1.Node, name)
        if self.try_request("GET", node).status == 404 and name in (members := self._members()):
            self.try_request("POST", path(core_v1.Node), _node_of(name, members[name]).to_dict())
        self.try_request("DELETE", node)
        _wait(
            f"{name} is still a member of etcd",
            lambda: (
                [] if self.try_request("GET", node).status == 404 else ["its Node is still there"]
            ),
            JOIN_SECONDS,
            report,
        )

    def _members(self) -> dict[str, Any]:
        """etcd's, by the names of their nodes. K3s calls them <node>-<8 hex digits>."""
        answer = self._ask_etcd()
        members = answer.json["members"] if answer.ok else []
        named = [
            member
            for member in members
            if _matching_or_empty(r"[a-z0-9.-]+", member.get("name", ""))
        ]
        return {member["name"].rpartition("-")[0]: member for member in named}

    def _ask_etcd(self) -> Response:
        """Ask K3s's own page about etcd, which no certificate opens."""
        password = self.config["users"][0]["user"].get("password", "")
        return self.try_request("GET", "/db/info", auth=("server", password))

    def _pods(self, node: str, labels: LabelSelector | None = None) -> list[Pod]:
        return self.all(Pod, ALL_NAMESPACES, labels=labels, fields={"spec.nodeName": node})

    def _traefik_pods(self, node: str) -> list[Pod]:
        return self._pods(node, TRAEFIK_PODS)

    def _readiness(self, node: core_v1.Node) -> Response | None:
        """Ask a manager's own API server. Return None for an agent."""
        if ETCD not in (metadata(node).labels or {}):
            return None
        for address in (node.status or NodeStatus()).addresses or ():
            if address.type == "ExternalIP":
                return self.try_server(f"https://{address.address}:6443", "/readyz?verbose")
        return Response(0, "it has no address yet")


def _matching_or_empty(pattern: str, text: str) -> str:
    """A node may report any text, and these become a part of commands."""
    return text if re.fullmatch(pattern, text) else ""


def _wait(what: str, left: Callable[[], Sequence[str]], timeout: float, report: Report) -> None:
    if problems := wait_until(left, timeout, report):
        raise NodeError(f"{what}: {', '.join(problems)}", commands.ops("status"))


def _path(pod: Pod) -> str:
    return path(Pod, name_of(pod), namespace_of(pod))


def _is_daemon(pod: Pod) -> bool:
    return any(owner.kind == "DaemonSet" for owner in metadata(pod).ownerReferences or ())


def _node_of(name: str, member: Any) -> core_v1.Node:
    """Make a Node for a member of etcd that has none. K3s removes a member with its Node."""
    about = ObjectMeta(
        name=name,
        labels={ETCD: "true"},
        annotations={
            "etcd.k3s.cattle.io/node-name": member["name"],
            "etcd.k3s.cattle.io/node-address": urlsplit(member["peerURLs"][0]).hostname,
        },
        finalizers=["wrangler.cattle.io/managed-etcd-controller"],
    )
    return core_v1.Node(metadata=about)
