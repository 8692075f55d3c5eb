"""Simulates K3s and its boot script on one server, from power-on to shutdown.

    user_data → disk → private address → configuration checked
      etcd data on disk?   resume: neither bootstrap nor join (as in K3s)
      a reachable peer?    join it
      the bootstrap node?  create the cluster, unless a peer with etcd data is starting
      else                 wait
    → etcd → API server → Node object → controllers, kubelet
      removed from etcd?   exit, discard the etcd data, and join again under a new name

Each step is a line on the node's console, `console.log` in its folder.
"""

from __future__ import annotations

import contextlib
import os
import secrets
import shutil
import ssl
import threading
import time
from collections.abc import Callable, Mapping
from ipaddress import ip_network
from pathlib import Path
from typing import Any, Final, Protocol

from rehearsal.clouds.machines import Machine
from rehearsal.cluster import boot, commands, helm, lease, objects
from rehearsal.cluster.boot import AgentConfig, BootError, Disk, ServerConfig
from rehearsal.cluster.certificates import Pair, issue
from rehearsal.cluster.clients import Api, Etcd, Refused, Unreachable, tls_context
from rehearsal.cluster.commands import API_PORT, CRED, ETCD_DATA, ETCD_PORT, Layout
from rehearsal.cluster.processes import Supervised
from rehearsal.kubelet.addresses import Kubelets
from rehearsal.kubelet.agent import Kubelet
from rehearsal.kubelet.pod import NodeFacts
from rehearsal.traffic.pods import Pods

POLL: Final = 0.25  # polling interval in seconds
HOUSEKEEPING: Final = 3.0  # seconds between the rounds of the simulated controllers
REJOIN_SECONDS: Final = 7.0  # from K3s's exit until node.sh joins again
MEMBER_FILE: Final = f"{ETCD_DATA}-name"
MEMBER_ANNOTATION: Final = "etcd.k3s.cattle.io/node-name"
CRITICAL: Final = ("cluster_cidr", "disable", "password", "secrets_encryption", "service_cidr")
"""The settings we use that K3s requires to match on all servers (docs.k3s.io/cli/server)."""


class PoweredOff(Exception):  # noqa: N818 - control flow, not an error
    pass


class RemovedFromEtcd(Exception):  # noqa: N818 - control flow, not an error
    pass


class NodeEnvironment(Protocol):
    """The interface through which a simulated node finds other nodes and shared data.

    LocalDatacenter in rehearsal/cluster/datacenter.py implements it.
    """

    def neighbours(self, node: K3sNode) -> list[K3sNode]: ...
    def kubelets(self, node: K3sNode) -> Kubelets: ...
    def images_server(self) -> str: ...
    def publish(self, node: K3sNode, kubeconfig: bytes) -> None: ...
    def all_gone(self) -> bool: ...


class K3sNode:
    """A simulated server that runs K3s, from power-on to power-off.

    An instance can be started only once. Assign to `machine` when the server's properties change,
    such as its private IP.
    """

    def __init__(self, machine: Machine, folder: Path, logs: Path, around: NodeEnvironment) -> None:
        self.machine = machine
        self.folder = folder
        self.disk = Disk(folder / "disk")
        self.config: AgentConfig | None = None
        self.layout: Layout | None = None
        """The control plane's address, disk and configuration.

        None on agent nodes, and until the node has validated its K3s configuration.
        """
        self._is_silent = False
        self._logs = logs
        self._around = around
        self._logged: set[str] = set()
        self._stopping = threading.Event()
        self._processes: list[Supervised] = []
        self._kubelet: Kubelet | None = None
        self._pods: Pods | None = None
        self._tls: dict[str, ssl.SSLContext] = {}
        self._thread = threading.Thread(
            target=self._main_loop, name=f"node {machine.name}", daemon=True
        )

    # --- public interface ---

    def start(self) -> K3sNode:
        self._thread.start()
        return self

    def request_stop(self) -> None:
        self._stopping.set()

    def stop(self) -> None:
        """Stop the node's processes and wait for them, keeping the disk."""
        self.request_stop()
        self._thread.join()

    def silence(self, *, is_silent: bool) -> None:
        """Cut a manager with real containers off from everything else, or reconnect it.

        Its containers keep running, and their packets are dropped. The control plane and Traefik
        listen on this machine's loopback, so they are frozen instead.
        """
        if self._kubelet and is_silent != self._is_silent:
            self._is_silent = is_silent
            self._kubelet.silence(is_silent=is_silent)
            for process in self._processes:
                process.freeze(is_frozen=is_silent)

    @property
    def address(self) -> str:
        """The address that the node listens on, or "" if it has no public address."""
        return self.machine.public_ipv4 or ""

    def runs(self) -> bool:
        """Return whether the node has finished booting, and is not cut off."""
        return self._kubelet is not None and not self._is_silent

    def has_etcd_data(self) -> bool:
        return self.disk.path(f"{ETCD_DATA}/member").is_dir()

    def api(self) -> Api | None:
        """Return an admin client for this node's API server, or None until certificates exist."""
        context = self._tls.get("api")
        return Api(self.address, API_PORT, context) if context else None

    def is_responding(self) -> bool:
        api = self.api()
        return api is not None and not self._is_silent and api.ready()

    def etcd(self, address: str = "") -> Etcd:
        return Etcd(address or self.address, ETCD_PORT, self._tls["etcd"])

    def k3s_version(self) -> str:
        """Return the K3s version that user_data installs."""
        return boot.node_env(self.disk)["K3S_VERSION"]

    # --- lifecycle ---

    def say(self, line: str) -> None:
        """Append a line to the node's console.log, unless it was already logged in this boot."""
        if line not in self._logged:
            self._logged.add(line)
            with (self.folder / "console.log").open("a") as out:
                out.write(f"{time.strftime('%H:%M:%S')} {line}\n")

    def _main_loop(self) -> None:
        self.folder.mkdir(parents=True, exist_ok=True)
        self.folder.chmod(0o700)  # its disk holds the cluster's keys
        try:
            self.say("powered on")
            self._boot()
        except PoweredOff:
            pass
        except Exception as error:  # A failed boot takes down this node, not the daemon.
            kind = "" if isinstance(error, BootError) else f"{type(error).__name__}: "
            self.say(f"failed: {kind}{error}")
            self._stop_processes()
            self._stopping.wait()
        finally:
            self._stop_processes()
            self.say("powered off")

    def _pause(self, seconds: float = POLL) -> None:
        if self._stopping.wait(seconds):
            raise PoweredOff

    def _retry(self, work: Callable[[], None]) -> None:
        """Retry `work` until it no longer raises Unreachable or Refused."""
        while True:
            try:
                work()
                return
            except (Unreachable, Refused) as error:
                self.say(f"retrying after error: {error}")
                self._pause()

    def _boot(self) -> None:
        # cloud-init runs once per instance: a reboot finds the disk as it was.
        done = self.folder / "booted"
        if not done.exists():
            boot.write_disk(self.disk, self.machine.user_data)
            done.touch()
        while self.machine.private_ipv4 is None:
            self.say("waiting for a private address")
            self._pause()
        while True:
            try:
                self._start_k3s()
                return
            except RemovedFromEtcd:
                self._logged.clear()
                self.say("this member was removed from etcd: K3s exits, and will join again")
                self._stop_processes()
                self._pause(REJOIN_SECONDS)
                shutil.rmtree(self.disk.path(ETCD_DATA))
                self.disk.path(MEMBER_FILE).unlink()

    def _start_k3s(self) -> None:
        self.config = config = boot.k3s_config(ServerConfig, self.disk, self.machine)
        self.layout = Layout(self.address, self.disk, config)
        # Unlike real servers, simulated ones take a moment to power off. One may still hold this
        # address, and a lost cluster's etcd would talk to the new one, because equal addresses
        # produce equal IDs.
        while not self._around.all_gone():
            self.say("waiting for powered-off servers to finish stopping")
            self._pause()
        self._make_certificates()
        self._retry(self._enter_cluster)
        self._run_api_server()
        self.say("registering the node")
        self._retry(self._register)
        self._run("kube-controller-manager", commands.controller_manager(self._layout))
        self._run("kube-scheduler", commands.scheduler(self._layout))
        self._run_kubelet(self.address)
        self.say(f"K3s is up on {self.address}:{API_PORT}")
        self._run_controllers()

    @property
    def _layout(self) -> Layout:
        assert self.layout
        return self.layout

    @property
    def _k3s(self) -> AgentConfig:
        assert self.config
        return self.config

    def pair(self, name: str) -> Pair:
        path = self.disk.path(f"{boot.TLS}/{name}")
        return Pair(path.with_name(f"{path.name}.crt"), path.with_name(f"{path.name}.key"))

    def _make_certificates(self) -> None:
        pair, config = self.pair, self._layout.config
        local = ["localhost", "127.0.0.1", "::1", config.node_name, self.address, config.node_ip]
        service = "kubernetes.default.svc"
        names = ["kubernetes", "kubernetes.default", service, f"{service}.cluster.local"]
        names += [*local, str(ip_network(config.service_cidr)[1]), *config.tls_san]
        for ca, target, name, hosts in (
            ("server-ca", "serving-kube-apiserver", "kube-apiserver", names),
            ("server-ca", "serving-kubelet", config.node_name, local),
            ("etcd/server-ca", "etcd/server-client", "etcd-server", local),
            ("etcd/peer-ca", "etcd/peer-server-client", "etcd-peer", local),
        ):
            issue(pair(ca), pair(target), name=name, hosts=hosts, server=True)
        for ca, target, name, groups in (
            ("request-header-ca", "client-auth-proxy", "system:auth-proxy", []),
            ("etcd/server-ca", "etcd/client", "etcd-client", []),
            ("client-ca", "client-admin", "system:admin", ["system:masters"]),
            ("client-ca", "client-kube-apiserver", "system:apiserver", ["system:masters"]),
            ("client-ca", "client-controller", "system:kube-controller-manager", []),
            ("client-ca", "client-scheduler", "system:kube-scheduler", []),
            ("client-ca", "client-kubelet", f"system:node:{config.node_name}", ["system:nodes"]),
        ):
            issue(pair(ca), pair(target), name=name, groups=groups)
        for program in ("controller", "scheduler", "admin"):
            text = commands.kubeconfig(self._layout, f"client-{program}")
            self.disk.write(f"{CRED}/{program}.kubeconfig", text)
        self.disk.write(commands.ENCRYPTION, commands.encryption_config(config))
        self._tls = {
            "api": tls_context(pair("server-ca"), pair("client-admin")),
            "etcd": tls_context(pair("etcd/server-ca"), pair("etcd/client")),
            "kubelet": tls_context(pair("server-ca"), pair("client-kubelet")),
        }

    # --- the cluster ---

    def _enter_cluster(self) -> None:
        """Start this node's etcd as part of the cluster, and wait until it is a voting member.

        Use the etcd data on disk if there is any. Otherwise join a peer, or create a new cluster.

        Raises Unreachable or Refused if a peer goes down meanwhile.
        """
        member = self._member_name()
        cluster = {member: self._layout.peer_url()}
        if self.has_etcd_data():
            self.say("etcd data on disk: resuming")
            self._run_etcd(member, cluster)
        elif peer := self._find_peer():
            self.say(f"{peer.machine.name} is reachable: joining")
            self._check_with(peer)
            self._run_etcd(member, cluster | self._become_learner(peer), joins=True)
        else:
            self.say("no peer is reachable and this is the bootstrap node: creating the cluster")
            self._run_etcd(member, cluster)

    def _find_peer(self) -> K3sNode | None:
        """Wait for another control plane node of this cluster to be ready, and return it.

        Return None if there is no cluster to join and this node must create one.
        """
        while True:
            neighbours = self._peers()
            for neighbour in neighbours:
                # If the peer has no configuration yet, any response comes from the previous server
                # at that address, which is still stopping.
                api = Api(neighbour.address, API_PORT, self._tls["api"], seconds=2)
                if neighbour.layout and api.ready():
                    return neighbour
            # After a full outage, wait for restarting members. Bootstrapping now would create a
            # second cluster.
            resuming = [n.machine.name for n in neighbours if n.has_etcd_data()]
            if self._layout.config.cluster_init and not resuming:
                return None
            whom = ", ".join(resuming) or "the bootstrap node or another control plane node"
            self.say(f"waiting for {whom} to respond")
            self._pause()

    def _peers(self) -> list[K3sNode]:
        """Return the running nodes through which this node may join the cluster.

        Like the real boot script (`node.sh`), consider only the IPs in the PEERS variable.
        """
        # A manually installed node has no PEERS.
        addresses = boot.node_env(self.disk).get("PEERS", "").split()
        neighbours = self._around.neighbours(self)
        return [node for node in neighbours if node.machine.private_ipv4 in addresses]

    def _check_with(self, peer: K3sNode) -> None:
        """Raise BootError if K3s on the peer would reject this node's configuration."""
        for key in CRITICAL:
            if getattr(peer.config, key) != getattr(self.config, key):
                raise BootError(
                    f"{peer.machine.name} rejected this node: its {key} differs (K3s:"
                    " critical configuration value mismatch between servers)"
                )

    # --- etcd ---

    def _member_name(self) -> str:
        """Return <node>-<8 hex digits>. As in K3s, it lasts as long as the etcd data."""
        if not self.disk.path(MEMBER_FILE).exists():
            self.disk.write(MEMBER_FILE, f"{self._k3s.node_name}-{secrets.token_hex(4)}".encode())
        return self.disk.path(MEMBER_FILE).read_text()

    def _exit_if_removed(self) -> None:
        etcd = self._processes[0]
        if etcd.has_exited_with("permanently removed"):
            raise RemovedFromEtcd

    def _become_learner(self, peer: K3sNode) -> dict[str, str]:
        """Join etcd as a learner, and return the other members' peer URLs by name.

        etcd accepts one learner at a time, so joining nodes take turns, as in K3s.
        """
        name, url = self._k3s.node_name, self._layout.peer_url()
        etcd = self.etcd(peer.address)
        if any(_is_of(name, member) for member in etcd.members()):
            raise Refused(409, "ETCD join failed: duplicate node name found")
        etcd.call("POST", "/v3/cluster/member/add", {"peerURLs": [url], "isLearner": True})
        return {
            member["name"]: member["peerURLs"][0] for member in etcd.members() if member.get("name")
        }

    def _run_etcd(self, member: str, cluster: Mapping[str, str], *, joins: bool = False) -> None:
        """Start this node's etcd, and wait until it is a voting member.

        A joining member announces itself to the cluster, but that request is lost when the data
        snapshot arrives and resets its connections. etcd would retry only after 5 s plus two
        election timeouts (9 s here, 15 s in K3s). To skip that wait, restart etcd as soon as it
        has the snapshot.
        """
        command = commands.etcd(self._layout, member, cluster, joins)
        process = self._run("etcd", command)
        while (role := self.etcd().role()) != "voter":
            self._exit_if_removed()
            self.say(process.reason() or "waiting for etcd to become a voter and reach quorum")
            if role == "learner":
                self._request_promotion()
            elif joins and self._has_snapshot():
                joins = False
                self._stop_processes()
                process = self._run("etcd", command)
            self._pause()

    def _request_promotion(self) -> None:
        """Ask the other nodes to promote this node's etcd member from learner to voter.

        etcd rejects the request until the learner has caught up with the leader.
        """
        for neighbour in self._around.neighbours(self):
            etcd = self.etcd(neighbour.address)
            with contextlib.suppress(Unreachable, Refused):
                for member in etcd.members():
                    if self._layout.peer_url() in member["peerURLs"]:
                        etcd.call("POST", "/v3/cluster/member/promote", {"ID": member["ID"]})

    def _has_snapshot(self) -> bool:
        return any(self.disk.path(f"{ETCD_DATA}/member/snap").glob("*.snap"))

    # --- the rest of K3s ---

    def _run_api_server(self) -> None:
        # Pod addresses are not on this machine, so its requests to pods must take the proxy.
        self._pods = Pods(self._around.kubelets(self), self._k3s.node_ip)
        proxy = {"HTTP_PROXY": self._pods.url, "NO_PROXY": "", "no_proxy": ""}
        process = self._run("kube-apiserver", commands.api_server(self._layout), **proxy)
        while not self.is_responding():
            self.say(process.reason() or "waiting for the API server")
            self._pause()

    def _register(self) -> None:
        """Register the Node object and install missing K3s add-ons, such as CoreDNS."""
        api, config, agent = self.api(), self._k3s, self.layout is None
        assert api
        if not agent and api.get(objects.LAST_PACKAGED) is None:
            objects.install_packaged(api)
        elif not agent:
            objects.reapply_packaged(api)
        node = objects.node(config, agent=agent)
        if not agent:
            node["metadata"]["annotations"] = {MEMBER_ANNOTATION: self._member_name()}
        api.create("/api/v1/nodes", node)
        version = self.k3s_version()
        status = objects.node_status(self.machine, config, version, agent=agent)
        api.patch(f"/api/v1/nodes/{config.node_name}/status", {"status": status})

    def _run_kubelet(self, api_server: str) -> None:
        place = NodeFacts(
            name=self._k3s.node_name,
            address=self.address,
            host_ip=self._k3s.node_ip,
            api=Api(api_server, API_PORT, self._tls["kubelet"], seconds=10),
            folder=self.folder,
            kubelets=self._around.kubelets(self),
        )
        kubelet = Kubelet(place, self._around.images_server, self.api)
        self._kubelet = kubelet.start(self.pair("serving-kubelet"), self.pair("client-ca").crt)

    def _run_controllers(self) -> None:
        """Simulate K3s's built-in controllers until the node is powered off.

        The holder of the lease removes the etcd members of deleted Nodes. The running control
        plane node with the lowest server ID acts as the Helm controller, and writes the user's
        kubeconfig.
        """
        api = self.api()
        assert api
        while True:
            self._exit_if_removed()
            with contextlib.suppress(Unreachable, Refused):
                if lease.acquire(api, self.machine.name):
                    self._drop_departed_members()
                if not any(n.runs() and n.machine.id < self.machine.id for n in self._managers()):
                    self._around.publish(self, commands.kubeconfig(self._layout, "client-admin"))
                    helm.reconcile(api)
            self._pause(HOUSEKEEPING)

    def _managers(self) -> list[K3sNode]:
        return [node for node in self._around.neighbours(self) if node.layout]

    def _drop_departed_members(self) -> None:
        """Remove each deleted Node's etcd member, then clear the Node's finalizer.

        As in K3s (pkg/etcd/member_controller.go), that is only the member in the Node's annotation,
        and may be this node's own. It is then unable to clear the finalizer.
        """
        api, etcd = self.api(), self.etcd()
        assert api
        for node in (api.get("/api/v1/nodes") or {"items": []})["items"]:
            about, name = node["metadata"], node["metadata"]["name"]
            if "deletionTimestamp" not in about:
                continue
            for member in etcd.members():
                if member.get("name", "") == about.get("annotations", {}).get(MEMBER_ANNOTATION):
                    self.say(f"the Node {name} was deleted: removing its etcd member")
                    etcd.call("POST", "/v3/cluster/member/remove", {"ID": member["ID"]})
                    if name == self.machine.name:
                        raise RemovedFromEtcd
            api.patch(f"/api/v1/nodes/{name}", {"metadata": {"finalizers": None}})

    # --- processes ---

    def _run(self, name: str, command: list[str], **environment: str) -> Supervised:
        self._pause(0)
        process = Supervised(
            f"{self.machine.name} {name}",
            command,
            log=self._logs / f"{self.machine.name}-{self.machine.id}.{name}.log",
            # A dozen of these share the machine, so more threads would only compete.
            environment=os.environ | {"GOMAXPROCS": "1", **environment},
            on_restart=self.say,
        )
        self._processes.append(process)
        return process.start()

    def _stop_processes(self) -> None:
        """Stop the pods, then the control plane, and finally etcd, which the others write to."""
        self.silence(is_silent=False)
        if self._kubelet:
            self._kubelet.stop()
            self._kubelet = None
        if self._pods:
            self._pods.stop()
            self._pods = None
        for group in (self._processes[1:], self._processes[:1]):
            for process in group:
                process.request_stop()
            for process in group:
                process.stop()
        self._processes.clear()


def _is_of(node: str, member: Mapping[str, Any]) -> bool:
    return str(member.get("name", "")).rpartition("-")[0] == node
