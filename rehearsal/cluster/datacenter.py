"""Runs the fake Hetzner servers as local K3s nodes."""

import shutil
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from rehearsal import serve
from rehearsal.clouds.machines import Machine
from rehearsal.cluster.agent_node import AgentNode
from rehearsal.cluster.node import K3sNode
from rehearsal.home import Home, replace_file
from rehearsal.kubelet.addresses import Kubelets, Start


class LocalDatacenter:
    """Runs each server of the fake Hetzner API as a simulated K3s node in background threads.

    Implements `rehearsal.clouds.machines.Datacenter`.

    The fake API stores which servers are on. After a restart it starts them again with their
    existing disks.
    """

    def __init__(self, home: Home) -> None:
        self._home = home
        self.programs: dict[str, Start] = {}
        """Functions that return the local process to run in place of a container.

        Each key is a short image name or `<namespace>/<container name>`.
        """
        self._kubelets: dict[int, Kubelets] = {}
        self._lock = threading.RLock()
        self._nodes: dict[int, K3sNode] = {}
        self._leaving: list[K3sNode] = []
        self._destroyed: set[int] = set()
        self._background = ThreadPoolExecutor(32, "datacenter")
        self._closed = False

    # --- Datacenter ---

    def start(self, machine: Machine) -> None:
        with self._lock:
            if self._closed or machine.id in self._destroyed:
                return
            if machine.id in self._nodes:
                self.update(machine)
                return
            kind = AgentNode if "/k3s agent\n" in machine.user_data else K3sNode
            node = kind(machine, self._home.nodes / str(machine.id), self._home.logs, self)
            self._nodes[machine.id] = node.start()

    def update(self, machine: Machine) -> None:
        with self._lock:
            if node := self._nodes.get(machine.id):
                node.machine = machine

    def stop(self, server_id: int) -> None:
        self._power_off(server_id, lambda: None)

    def destroy(self, server_id: int) -> None:
        self._destroyed.add(server_id)  # ids are never used again
        self._power_off(server_id, lambda: self._wipe(server_id))

    def reboot(self, machine: Machine) -> None:
        self._power_off(machine.id, lambda: self.start(machine))

    def rebuild(self, machine: Machine) -> None:
        def again() -> None:
            self._wipe(machine.id)
            self.start(machine)

        self._power_off(machine.id, again)

    def erase(self, machine: Machine) -> None:
        while not self.all_gone():  # Its processes may still be writing to the disk.
            time.sleep(0.05)
        self._wipe(machine.id)

    def _power_off(self, server_id: int, then: Callable[[], None]) -> None:
        """Stop the node in the background, and call `then` once its processes have exited."""
        with self._lock:
            node = self._nodes.pop(server_id, None)
            if node:
                self._leaving.append(node)
                node.request_stop()

        def work() -> None:
            if node:
                node.stop()
                self._leaving.remove(node)
            then()

        self._background.submit(work)

    def _wipe(self, server_id: int) -> None:
        shutil.rmtree(self._home.nodes / str(server_id), ignore_errors=True)

    def nodes(self) -> list[K3sNode]:
        """Return the nodes that are powered on."""
        with self._lock:
            return list(self._nodes.values())

    # --- services for nodes ---

    def neighbours(self, node: K3sNode) -> list[K3sNode]:
        """Return the other powered-on nodes of the same private network."""
        network = node.machine.network_id
        return [n for n in self.nodes() if n is not node and n.machine.network_id == network]

    def kubelets(self, node: K3sNode) -> Kubelets:
        """Return the state that this cluster's simulated kubelets share to route traffic to pods.

        It is kept per private network, because two clusters may use the same pod IPs.
        """
        with self._lock:
            network = node.machine.network_id or 0
            if network not in self._kubelets:
                self._kubelets[network] = Kubelets(self._home, self.programs)
            return self._kubelets[network]

    def images_server(self) -> str:
        """Return the local Gitea image registry's address, or "" if containers are simulated."""
        port = serve.place(self._home).registry
        return f"127.0.0.1:{port}" if port else ""

    def publish(self, node: K3sNode, kubeconfig: bytes) -> None:
        """Save `kubeconfig` as the file that the user's `kubectl` reads during a rehearsal.

        If several clusters are running, only the one with the lowest network ID writes the file.
        """
        file = self._home.kubeconfig
        with self._lock:
            first = min(other.machine.network_id or 0 for other in self._nodes.values())
            if (node.machine.network_id or 0) > first:
                return
            if not file.exists() or file.read_bytes() != kubeconfig:
                replace_file(file, kubeconfig.decode(), 0o600)

    def all_gone(self) -> bool:
        """Return whether all powered-off or deleted servers have finished stopping."""
        return not self._leaving

    def close(self) -> None:
        """Stop all nodes and wait for them, keeping their disks."""
        with self._lock:
            self._closed = True
            for server_id in list(self._nodes):
                self.stop(server_id)
        self._background.shutdown()
