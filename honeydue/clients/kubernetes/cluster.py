"""Reads the health of nodes from the API servers, and drains and removes nodes.

cluster = shared_client(kubeconfig)
cluster.nodes()                list the nodes, each with its problem if it has one
cluster.drain("honeydue-2")    move the node's pods to other nodes
cluster.remove("honeydue-2")   remove the node from the cluster and from etcd
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import cache
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

from lightkube.core.client import LabelSelector
from lightkube.models.core_v1 import NodeStatus
from lightkube.models.meta_v1 import ObjectMeta
from lightkube.resources import core_v1
from lightkube.resources.apps_v1 import DaemonSet, Deployment
from lightkube.resources.core_v1 import Pod

from honeydue import suggest
from honeydue.clients.kubernetes.client import (
    ALL_NAMESPACES,
    HANDS_OVER,
    SYSTEM,
    TRAEFIK_PODS,
    Kubernetes,
    Response,
    path,
)
from honeydue.clients.kubernetes.objects import (
    annotation,
    is_terminating,
    is_true,
    label,
    metadata,
    name_of,
    namespace_of,
    uid_of,
)
from honeydue.config.timeouts import GRACE_SECONDS
from honeydue.errors import NodeError, OpsError, UnreachableError
from honeydue.local.processes import run
from honeydue.local.threads import map_concurrently
from honeydue.local.waiting import Report, no_report, wait_until, waiting_for

ETCD: Final = "node-role.kubernetes.io/etcd"
"""The label that marks a node as a manager: a control plane node that runs etcd."""
JOIN_SECONDS: Final = 60
"""How long to wait for a node to join etcd."""
LEAVE_SECONDS: Final = 180
"""How long to wait for a node to leave etcd.

The manager that holds K3s's lease removes it. If that was this node, another takes over after 45 s.
"""
PROBE_ATTEMPTS: Final = 4
"""The number of consecutive timeouts after which a manager is considered unreachable."""
DRAIN_SECONDS: Final = 3 * GRACE_SECONDS
"""How long a drain waits for pods to start on other nodes and for uploads to finish."""
WHERE_TO_LOOK: Final = (
    "read its boot log. At https://console.hetzner.cloud, select the server, reset the root "
    "password under Rescue, and log in at its console (>_). There, run `journalctl -u k3s` and "
    "`tail /var/log/cloud-init-output.log`"
)
_REMOVAL: Final = "honeydue.com/removed-in-boot"


@dataclass(frozen=True)
class Node:
    """A node and its health. `problem` explains why it is unhealthy, and is otherwise empty."""

    name: str
    manager: bool
    ready: bool
    problem: str
    cordoned: bool = False
    leaving: bool = False  # Its Node is being deleted, which cannot be undone.
    is_marked: bool = False  # `mark_for_removal` was called, and it has not booted since.
    k3s: str = ""
    kernel: str = ""
    boot_id: str = ""  # changes on every boot
    responds: bool = True  # False if this machine got no response from its API server


def quorum_problem(nodes: Mapping[str, Node], name: str, *, leaves: bool) -> str:
    """Return why etcd would lose quorum without this node, or "" if it is safe to take down.

    `leaves` means that the node is removed from etcd permanently. Otherwise it only restarts, and
    counts as a failed member while it is down.
    """
    if name not in nodes or not nodes[name].manager:
        return ""
    others = [node for node in nodes.values() if node.manager and node.name != name]
    if not others:
        return "it is the only manager, and holds all of the cluster's data" if leaves else ""
    members = len(others) if leaves else len(others) + 1
    unhealthy = [f"{node.name}: {node.problem}" for node in others if node.problem]
    if 2 * (len(others) - len(unhealthy)) > members:
        return ""
    reason = "; ".join(unhealthy) or "etcd has only two members"
    return f"etcd would lose quorum without it. {reason}"


def _problem(node: core_v1.Node, readyz: Response | None) -> str:
    """Return why the node is unhealthy, or "".

    For a control plane node, `readyz` is the /readyz response of its own API server. The Node's
    status is not enough: Kubernetes takes 40 seconds to notice that a node is down, and never
    notices that the node has stopped participating in the etcd quorum.
    """
    if readyz is not None:
        if failed := re.findall(r"^\[-\](\S+)", readyz.text, re.MULTILINE):
            return f"its API server is not ready: {', '.join(failed)}"
        if not readyz.ok:
            return f"its API server returned {readyz.status}" if readyz.status else readyz.text
        if not is_true(node, "EtcdIsVoter"):
            return "it is not a voting member of etcd yet"
    return "" if is_true(node, "Ready") else "it is not Ready"


def _describe(node: core_v1.Node, readyz: Response | None) -> Node:
    """Convert a Kubernetes Node to a `Node` summary.

    `readyz` is the /readyz response of the node's API server, or None for a worker node.
    """
    system = (node.status or NodeStatus()).nodeInfo
    mark = annotation(node, _REMOVAL)
    described = Node(
        name=name_of(node),
        manager=readyz is not None,
        ready=is_true(node, "Ready"),
        cordoned=bool(node.spec and node.spec.unschedulable),
        leaving=is_terminating(node),
        is_marked=bool(system and mark and mark == system.bootID),
        problem=_problem(node, readyz),
        responds=readyz is None or bool(readyz.status),
    )
    if not system:
        return described
    return replace(
        described,
        k3s=k3s_version(node),
        kernel=_matching_or_empty(r"[\w.+~-]+", system.kernelVersion),
        boot_id=system.bootID,
    )


def k3s_version(node: core_v1.Node) -> str:
    """Return the version that the node reports, or "" if it reports no valid one."""
    system = (node.status or NodeStatus()).nodeInfo
    return _matching_or_empty(r"v1\.\d+\.[\w.+-]+", system.kubeletVersion) if system else ""


class Cluster(Kubernetes):
    """A Kubernetes client that can also check, drain and remove nodes."""

    _member_list_status = 200
    """The status of the last response to a request for etcd's members."""

    @waiting_for("the nodes")
    def nodes(self) -> dict[str, Node]:
        """Return all nodes, including etcd members without a Node. Raises UnreachableError."""
        listed = self.all(core_v1.Node)
        # Query concurrently, because each unreachable node takes the full timeout.
        with ThreadPoolExecutor(len(listed) + 1) as pool:
            members = pool.submit(self._members)
            described = map(_describe, listed, pool.map(self._readiness, listed))
            nodes = {node.name: node for node in described}
        for name in set(members.result() or ()) - nodes.keys():
            why = "it is an etcd member without a Node object"
            nodes[name] = Node(name, manager=True, ready=False, problem=why)
        return nodes

    def has_dead_nodes(self) -> bool:
        """Return True if a node is down, even if Kubernetes has not noticed that yet."""
        return any(node.problem for node in self.nodes().values())

    @waiting_for("the nodes that do not respond")
    def unreachable_managers(self, names: Collection[str]) -> set[str]:
        """Return those of these nodes that always time out while the others always respond.

        A refused connection or an error is a response. If the results vary, this machine's
        connection may be at fault, so no node counts as unreachable. Agents cannot be probed.
        """
        urls = {name: url for name, url in self.servers.items() if name in names}

        def probe() -> set[str]:
            responses = map_concurrently(lambda url: self.try_server(url, "/readyz"), urls.values())
            return {name for name, got in zip(urls, responses, strict=True) if got.has_timed_out}

        unreachable = probe()
        if not unreachable or unreachable == urls.keys():
            return set()
        for _ in range(PROBE_ATTEMPTS - 1):
            if probe() != unreachable:
                return set()
        return unreachable

    def join_problems(self, names: Collection[str]) -> list[str]:
        """Return a message for each named node that has not joined the cluster or is unhealthy."""
        try:
            nodes = self.nodes()
        except UnreachableError as error:
            return [error.what]
        unknown = "it has not registered with the cluster yet"
        problems = {name: nodes[name].problem if name in nodes else unknown for name in names}
        return [f"{name}: {problem}" for name, problem in problems.items() if problem]

    def unready_pods(self, name: str) -> list[str]:
        """Return a message for each DaemonSet pod on the node that is not ready.

        A DaemonSet creates its pod only after the node is Ready, so a missing Traefik pod also
        counts as not ready.
        """
        if not self._traefik_pods(name) and self.find(DaemonSet, "traefik", SYSTEM):
            return [f"{name} has no Traefik pod yet"]
        return [
            f"{name_of(pod)} is not ready"
            for pod in self._pods(name)
            if _is_daemon(pod) and not is_true(pod, "Ready")
        ]

    def create_bootstrap_token(self, key: str) -> bool:
        """Create the token that K3s agents join the cluster with. Return True if it now exists.

        See kubernetes.io/docs/reference/access-authn-authz/bootstrap-tokens.
        """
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
        response = self.try_request("POST", "/api/v1/namespaces/kube-system/secrets", token)
        return response.status in (201, 409)  # 409: the token already exists

    # Draining and removing nodes

    def require_quorum_without(
        self, name: str, report: Report = no_report, *, leaves: bool
    ) -> None:
        """Wait until etcd would keep quorum without this node. Raises NodeError on timeout.

        `leaves` is True if the node will be removed from etcd, and False if it will only be down.
        """

        def blockers() -> list[str]:
            why = quorum_problem(self.nodes(), name, leaves=leaves)
            if not why and self._members() is None:  # A member may have no Node.
                why = "etcd's member list could not be read"
            return [why] if why else []

        _wait(f"{name} cannot be taken down", blockers, JOIN_SECONDS, report)
        self.warn_of_unknown_members(report)

    def drain(self, name: str, report: Report = no_report) -> None:
        """Cordon the node and evict its pods, one per service at a time, like `kubectl drain`.

        Then terminate the node's Traefik pod, which first finishes its requests. Raises NodeError.
        """
        self.patch(core_v1.Node, name, spec={"unschedulable": True})
        self._hand_over(name, report)
        _wait(f"{name} cannot be drained", lambda: self._evict(name), DRAIN_SECONDS, report)
        self.terminate_traefik(name, report)

    def mark_for_removal(self, node: Node) -> None:
        """Record that we will power this node off for good, in case the command is then killed."""
        self.patch(core_v1.Node, node.name, metadata={"annotations": {_REMOVAL: node.boot_id}})

    def terminate_traefik(self, name: str, report: Report = no_report) -> None:
        """Delete the node's Traefik pod and wait until it has terminated.

        The DaemonSet then creates a new pod. Raises NodeError.
        """
        old = {uid_of(pod) for pod in self._traefik_pods(name)}

        def remaining() -> list[str]:
            pods = [pod for pod in self._traefik_pods(name) if uid_of(pod) in old]
            for pod in pods:
                if not is_terminating(pod):
                    self.try_request("DELETE", _path(pod))
            return [name_of(pod) for pod in pods]

        _wait(f"Traefik did not terminate on {name}", remaining, DRAIN_SECONDS, report)

    def _hand_over(self, name: str, report: Report) -> None:
        """Move pods such as Redis off the node with a rolling restart, so that they keep data.

        These pods, labeled HANDS_OVER, copy their data to their replacement before they exit.

        Unlike an eviction, a rollout starts the new pod before it stops the old one. In a
        single-node cluster the pod is kept, so that it still has its volume after a reboot.
        """
        if len(self.all(core_v1.Node)) == 1:
            return

        def remaining() -> list[Pod]:
            return self._pods(name, {HANDS_OVER: "true"})

        for pod in remaining():
            if not is_terminating(pod):
                now = {"kubectl.kubernetes.io/restartedAt": datetime.now(UTC).isoformat()}
                spec = {"template": {"metadata": {"annotations": now}}}
                self.patch(Deployment, label(pod), namespace_of(pod), spec=spec)
        _wait(
            f"pods could not be moved from {name} to another node",
            lambda: [name_of(pod) for pod in remaining()],
            DRAIN_SECONDS,
            report,
        )

    def _evict(self, name: str) -> list[str]:
        """Request the eviction of the node's pods, and return the names of those not yet gone.

        A PodDisruptionBudget can delay an eviction.
        """
        remaining = [
            pod for pod in self._pods(name) if not (_is_daemon(pod) or label(pod, HANDS_OVER))
        ]
        for pod in remaining:
            if not is_terminating(pod):
                meta = {"name": name_of(pod), "namespace": namespace_of(pod)}
                eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": meta}
                self.try_request("POST", f"{_path(pod)}/eviction", eviction)
        return [name_of(pod) for pod in remaining]

    def remove(self, name: str, report: Report = no_report) -> None:
        """Remove a node whose server is off or gone from Kubernetes and etcd. Raises NodeError."""
        what = f"{name} has not left the cluster"
        _wait(what, lambda: self._request_removal(name), LEAVE_SECONDS, report)
        self.warn_of_unknown_members(report)

    def warn_of_unknown_members(self, report: Report) -> None:
        if (status := self._member_list_status) != 200:
            report(f"warning: etcd's member list returned {status}, so only Nodes were counted")

    def leave_etcd(self, name: str, report: Report = no_report) -> None:
        """Begin to remove a running manager, and return once etcd works without it.

        Its K3s will rejoin within seconds, which may be long before its Node is gone.
        """

        def remaining() -> list[str]:
            problems = self._request_removal(name)
            with suppress(UnreachableError):
                if problems and self._runs_without_the_etcd_of(name):
                    return []
            return problems

        _wait(f"{name} has not left etcd", remaining, LEAVE_SECONDS, report)

    def _runs_without_the_etcd_of(self, name: str) -> bool:
        node = self.find(core_v1.Node, name)
        readyz = self._readiness(node) if node else None
        # A timeout proves nothing, because it may be this machine's fault.
        has_stopped = readyz and re.search(r"\[-\]etcd|Connection refused", readyz.text)
        return bool(has_stopped) and self.try_request("GET", path(core_v1.Node)).ok

    def _request_removal(self, name: str) -> list[str]:
        """Delete the Node through another manager, and return what is left of the node.

        K3s keeps the Node until it has removed its etcd member (pkg/etcd/member_controller.go).
        """
        if self.current_manager == name:
            self._failover.prefer_another()
        node = path(core_v1.Node, name)
        has_no_node = self.try_request("GET", node).status == 404
        if has_no_node and (member := (self._members() or {}).get(name)):
            self.try_request("POST", path(core_v1.Node), _node_of(name, member).to_dict())
        self.try_request("DELETE", node)
        response = self.try_request("GET", node)
        if response.status != 404:
            return ["its Node still exists" if response.status else response.text]
        if (members := self._members()) is None:
            return ["etcd's member list could not be read"]
        return ["it is still a member of etcd"] if name in members else []

    def _members(self) -> dict[str, Any] | None:
        """Return etcd's members by node name, or None after a timeout or a 5xx on all managers.

        K3s names a member <node>-<8 hex digits>. Its endpoint needs a password, not a certificate.
        """
        password = self.config["users"][0]["user"].get("password", "")
        response = self.try_request("GET", "/db/info", auth=("server", password))
        if not response.status:
            return None
        self._member_list_status = response.status
        if not response.ok:
            return {}
        members = response.json["members"]
        named = [
            member
            for member in members
            if _matching_or_empty(r"[a-z0-9.-]+", member.get("name", ""))
        ]
        return {member["name"].rpartition("-")[0]: member for member in named}

    def _pods(self, node: str, labels: LabelSelector | None = None) -> list[Pod]:
        return self.all(Pod, ALL_NAMESPACES, labels=labels, fields={"spec.nodeName": node})

    def _traefik_pods(self, node: str) -> list[Pod]:
        return self._pods(node, TRAEFIK_PODS)

    def _readiness(self, node: core_v1.Node) -> Response | None:
        """Query /readyz on a control plane node's own API server. Return None for a worker."""
        if ETCD not in (metadata(node).labels or {}):
            return None
        for address in (node.status or NodeStatus()).addresses or ():
            if address.type == "ExternalIP":
                return self.try_server(f"https://{address.address}:6443", "/readyz?verbose")
        return Response(0, "it has no address yet")


@cache
def shared_client(kubeconfig: str) -> Cluster:
    """Return this process's client for a kubeconfig.

    A new connection costs two extra round trips, and finding an unreachable manager takes a
    timeout. With one client, `ops` and the program pay for each only once.
    """
    return Cluster(kubeconfig)


def open_kubeconfig(file: Path, fix: str = "") -> Cluster:
    """Return a client of the file's current context. Raises OpsError with this `fix`."""
    options = ("--raw", "--minify", "--flatten", f"--kubeconfig={file}")
    shown = run("kubectl", "config", "view", *options)
    try:
        return Cluster(shown.stdout)
    except (LookupError, TypeError, ValueError, OSError):
        what = f"{file} is missing, or is not a kubeconfig with a client certificate"
        raise OpsError(what, fix) from None


def _matching_or_empty(pattern: str, text: str) -> str:
    """Return `text` if all of it matches the pattern, otherwise "".

    Values that a node reports are untrusted, and end up in commands suggested to the operator.
    """
    return text if re.fullmatch(pattern, text) else ""


def _wait(
    what: str, remaining: Callable[[], Sequence[str]], timeout: float, report: Report
) -> None:
    if problems := wait_until(remaining, timeout, report):
        raise NodeError(f"{what}: {', '.join(problems)}", suggest.ops("status"))


def _path(pod: Pod) -> str:
    return path(Pod, name_of(pod), namespace_of(pod))


def _is_daemon(pod: Pod) -> bool:
    return any(owner.kind == "DaemonSet" for owner in metadata(pod).ownerReferences or ())


def _node_of(name: str, member: Any) -> core_v1.Node:
    """Build a placeholder Kubernetes Node for an etcd member whose Node is missing.

    K3s removes an etcd member when the member's Node is deleted. Creating and then deleting the
    placeholder triggers that removal.
    """
    meta = ObjectMeta(
        name=name,
        labels={ETCD: "true"},
        annotations={
            "etcd.k3s.cattle.io/node-name": member["name"],
            "etcd.k3s.cattle.io/node-address": urlsplit(member["peerURLs"][0]).hostname,
        },
        finalizers=["wrangler.cattle.io/managed-etcd-controller"],
    )
    return core_v1.Node(metadata=meta)
