"""The network between the nodes of a cluster with real containers.

It is a namespace with a link to each node and no default route, so no packet leaves this machine.
Outside the cluster, pods reach only the database and the fake Cloudflare proxy.
"""

import contextlib
import socket
import subprocess
import threading
from collections.abc import Callable
from functools import cache, partial
from typing import Final

from rehearsal.cluster.clients import Api
from rehearsal.home import Home
from rehearsal.kubelet.network import NetworkNamespace, forwarding
from rehearsal.serve import DATABASE_PORT, place

# K3s's defaults
PODS: Final = "10.42.0.0/16"
SERVICES: Final = "10.43.0.0/16"
DNS: Final = "10.43.0.10"

INTERNET: Final = "192.0.2.10"
"""Every host name outside the cluster resolves to this address."""
API_SERVER: Final = "10.10.1.1"
"""The endpoint IP of the `kubernetes` Service. It is not a node IP, so NetworkPolicies apply."""
DATABASE_PORTS: Final = (5432, 6432)
NODE_LOCAL: Final = "169.254.0.1"
"""Each node has this address, at which kube-proxy and CoreDNS find the API server."""
_GATEWAY: Final = "169.254.0.2"

_ROUTER: Final = """
ip link add {link} type veth peer name eth0 netns {namespace}
ip link set {link} up
ip route replace {address} dev {link}
ip route replace {cidr} via {address} dev {link} onlink
"""
# As with flannel, the node's own packets to another node's pods come from x.y.z.0.
_NODE: Final = f"""
ip link set eth0 up
ip address add {{address}} dev eth0
ip address add {{flannel}} dev eth0
ip route add default via {_GATEWAY} dev eth0 onlink src {{address}}
ip route add {PODS} via {_GATEWAY} dev eth0 onlink src {{flannel}}
echo 1 > /proc/sys/net/ipv4/ip_forward
echo 1 > /proc/sys/net/bridge/bridge-nf-call-iptables || true
iptables -t nat -A POSTROUTING -s {PODS} ! -d {PODS} -j MASQUERADE
"""
_NEEDED_BY_POLICIES: Final = {
    "br_netfilter": "test -e /proc/sys/net/bridge/bridge-nf-call-iptables",
    "ip_set": "ipset create pods hash:ip && ipset create blocks hash:net",
    "xt_set": "iptables -A FORWARD -m set --match-set pods src -j REJECT",
    "xt_physdev": "iptables -A FORWARD -m physdev --physdev-is-bridged",
    "xt_NFLOG": "iptables -A FORWARD -m limit -j NFLOG",
}


@cache
def missing_for_policies() -> str:
    """Return the first kernel module that kube-router needs but is missing, or ""."""
    with contextlib.closing(NetworkNamespace()) as network:
        for module, trial in _NEEDED_BY_POLICIES.items():
            try:
                network.run(trial)
            except subprocess.CalledProcessError:
                return module
    return ""


class Router:
    """Routes packets between the network namespaces of the simulated nodes.

    The router has its own Linux network namespace, which exists while at least one node is
    attached.
    """

    _network: NetworkNamespace

    def __init__(self) -> None:
        self.nodes: dict[str, NetworkNamespace] = {}
        """Each node's Linux network namespace, by the node's private IP."""
        self.apis: dict[str, Api] = {}
        """The API server that each node uses, by the same key."""
        self.silent: set[str] = set()
        self._lock = threading.Lock()
        self._running = contextlib.ExitStack()

    def attach(self, home: Home, node: NetworkNamespace, address: str, cidr: str) -> None:
        """Connect a node with the private IP `address` and the pod range `cidr`."""
        with self._lock:
            if not self.nodes:
                self._start(home)
            self.nodes[address] = node
            self._network.run(
                _ROUTER.format(link=address, namespace=node.path, address=address, cidr=cidr)
            )
            node.run(_NODE.format(address=address, flannel=cidr.partition("/")[0]))

    def silence(self, address: str, *, is_silent: bool) -> None:
        """Drop every packet from and to the node with this private IP, or stop dropping them."""
        self.silent = self.silent | {address} if is_silent else self.silent - {address}
        rules = ("INPUT -i", "OUTPUT -o", "FORWARD -i", "FORWARD -o")
        action = "--append" if is_silent else "--delete"
        self._network.run(
            "\n".join(f"iptables {action} {rule} {address} -j DROP" for rule in rules)
        )

    def detach(self, address: str) -> None:
        with self._lock:
            if node := self.nodes.pop(address, None):
                node.run("ip link delete eth0")
            if not self.nodes:
                self._running.close()

    def _start(self, home: Home) -> None:
        def api_server() -> socket.socket:
            apis = [api for node, api in self.apis.items() if node not in self.silent]
            api = next(filter(Api.ready, apis), apis[0])
            return socket.create_connection((api.host, api.port))

        database = partial(socket.create_connection, (place(home).database, DATABASE_PORT))
        edge = partial(socket.create_connection, ("127.0.0.1", place(home).edge))
        targets: dict[tuple[str, int], Callable[[], socket.socket]] = {
            (INTERNET, port): database for port in DATABASE_PORTS
        }
        targets |= {(INTERNET, 443): edge, (API_SERVER, 6443): api_server}
        self._network = self._running.enter_context(contextlib.closing(NetworkNamespace()))
        self._network.run("echo 1 > /proc/sys/net/ipv4/ip_forward")
        self._network.run(f"ip route add blackhole {PODS}")  # Drop packets for lost nodes.
        for address in (_GATEWAY, INTERNET, API_SERVER):
            self._network.run(f"ip address add {address} dev lo")
        for listener, connect in targets.items():
            self._running.enter_context(forwarding(listener, connect, self._network))
