"""Who may talk to whom: the namespace's NetworkPolicies.

K3s enforces them with its embedded kube-router controller. Default is deny, both ways; what follows
is the whole list of what is allowed. Traffic from a pod's own node (kubelet's probes) is always
allowed, by the NetworkPolicy API's own definition.

No policy is ever changed. Other rules are another policy, which Pulumi creates before the new pods
and deletes after the old ones. A call needs two of them: the callee's says who may call, and
`allow-ports` says at which port. So an old caller also reaches a new pod with another port.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from pulumi_kubernetes.meta.v1 import LabelSelectorArgsDict
from pulumi_kubernetes.networking import v1 as networking

from honeydue.application.redis_manifests import REDIS
from honeydue.clients.kubernetes import HEARTBEAT, NAME, NAMESPACE
from honeydue.config import networks, services
from honeydue.config.hashing import content_hash
from honeydue.config.services import RUN, Services
from honeydue.config.settings import Settings
from honeydue.kubernetes.manifests import DATABASE

Policy = networking.NetworkPolicySpecArgsDict
Peer = networking.NetworkPolicyPeerArgsDict
Rule = networking.NetworkPolicyEgressRuleArgsDict

API_SERVER: Final = 6443
LINK_LOCAL: Final = "169.254.0.0/16"  # holds 169.254.169.254: user_data, and so the cluster's CAs
# Outside means outside: neither nodes nor their API server, etcd and kubelet, neither pods nor
# services, nor the metadata service.
_INSIDE: Final = [*map(str, (networks.PRIVATE, networks.PODS, networks.SERVICES)), LINK_LOCAL]
_OUTSIDE: Final[Peer] = {"ip_block": {"cidr": "0.0.0.0/0", "except_": _INSIDE}}
_NODES: Final[Peer] = {"ip_block": {"cidr": str(networks.NODES)}}
_DNS: Final[Peer] = {
    "namespace_selector": {"match_labels": {"kubernetes.io/metadata.name": "kube-system"}},
    "pod_selector": {"match_labels": {"k8s-app": "kube-dns"}},
}
_EVERYBODY: Final = "policies"


def flannel_addresses() -> list[str]:
    """The address of flannel's device on every node that could ever be: `x.y.z.0/32` of each /24.

    Traefik runs in the host's network. Its packets to a pod on *another* node leave through
    flannel's own device and carry that device's address, the first one of the sending node's
    share of the pod CIDR, and not the node's private address (kube-router issue 332 describes the
    same). A replaced node gets the next free share, so today's three addresses would not be right
    for long; and as no pod is ever given a network's first address, all of them together still
    admit nodes only.
    """
    return [f"{share.network_address}/32" for share in networks.PODS.subnets(new_prefix=24)]


def network_policies(settings: Settings) -> dict[str, tuple[str, Policy]]:
    """Name of each policy → the workload that needs it, and its spec."""
    deny: Policy = {"pod_selector": {}, "policy_types": ["Ingress", "Egress"]}
    policies = {"default-deny": (_EVERYBODY, deny)}
    table = settings.services
    rules = [*_outgoing(settings), *_from_traefik(table), *_from_rows(table)]
    if settings.alerts and services.has_redis(table):
        rules.append(
            ("heartbeat", HEARTBEAT, _ingress([REDIS.name], [_peer(HEARTBEAT, HEARTBEAT)]))
        )
    for title, workload, spec in rules:
        digest = content_hash({"spec": json.dumps(spec, sort_keys=True)})
        policies[f"allow-{title}-{digest}"] = workload, spec
    return policies


def heartbeat_policy(ping_ports: Iterable[int]) -> Policy:
    """Return the only policy of the heartbeat's namespace. It allows no ingress."""
    rules: list[Rule] = [
        {"to": [_OUTSIDE], "ports": _ports(*{80, 443, *ping_ports})},  # A URL may redirect to 80.
        {"to": [_NODES], "ports": _ports(API_SERVER)},
        {"to": [_peer(NAMESPACE, REDIS.name)], "ports": _ports(REDIS.port)},
    ]
    return {**_egress(HEARTBEAT, rules), "pod_selector": {}, "policy_types": ["Ingress", "Egress"]}


def _peer(namespace: str, name: str) -> Peer:
    return {
        "namespace_selector": {"match_labels": {"kubernetes.io/metadata.name": namespace}},
        "pod_selector": _any_of([name]),
    }


def _outgoing(settings: Settings) -> Iterator[tuple[str, str, Policy]]:
    table = settings.services
    for pod in services.with_pre_deploy_jobs(table):
        rules: list[Rule] = [{"to": [_OUTSIDE], "ports": _ports(*settings.egress_of(pod))}]
        if pod.reads_pods:  # Policies see the address behind the Service `kubernetes`.
            rules.append({"to": [_NODES], "ports": _ports(API_SERVER)})
        yield f"from-{pod.name}", pod.name, _egress(pod.name, rules)
    # A database to restore into, and a bucket, may have any port.
    yield f"from-{DATABASE}", DATABASE, _egress(DATABASE, [{"to": [_OUTSIDE]}])
    ports = {name: {row.port, *row.expose} for name, row in sorted(table.items()) if row.port}
    if services.has_redis(table):
        ports[REDIS.name] = {REDIS.port}
        files = _to(REDIS.name, REDIS.files_port)
        yield f"from-{REDIS.name}", REDIS.name, _egress(REDIS.name, [files])
    if rules := [_to(name, *own) for name, own in ports.items()]:
        yield "ports", _EVERYBODY, {"pod_selector": {}, "policy_types": ["Egress"], "egress": rules}


def _from_traefik(table: Services) -> Iterator[tuple[str, str, Policy]]:
    # Traefik by its addresses, as policies cannot select pods in the host's network: the node's
    # private one (what host-gw or a masquerading kube-proxy would show) and flannel's.
    flannel: list[Peer] = [{"ip_block": {"cidr": cidr}} for cidr in flannel_addresses()]
    asked = {row.name for row in table.values() if row.hosts}
    asked |= {entry.callee for row in table.values() for entry in row.middlewares if entry.callee}
    if asked:
        yield "traefik", _EVERYBODY, _ingress(asked, [_NODES, *flannel])


def _from_rows(table: Services) -> Iterator[tuple[str, str, Policy]]:
    calls = {pod.name: pod.calls for pod in services.with_pre_deploy_jobs(table) if pod.calls}
    if services.has_redis(table):  # A new pod replicates the old one, and then the other way round.
        calls[REDIS.name] = (REDIS.name,)
    for caller, callees in calls.items():
        yield f"calls-of-{caller}", caller, _ingress(callees, [{"pod_selector": _pods_of(caller)}])


def _to(name: str, *ports: int) -> Rule:
    """The port is the pod's, and not that of its Service."""
    return {"to": [{"pod_selector": _any_of([name])}], "ports": _ports(*ports)}


def _egress(name: str, rules: Sequence[Rule]) -> Policy:
    dns: Rule = {"to": [_DNS], "ports": [*_ports(53, udp=True), *_ports(53)]}
    return {"pod_selector": _pods_of(name), "policy_types": ["Egress"], "egress": [dns, *rules]}


def _ingress(names: Iterable[str], peers: Sequence[Peer]) -> Policy:
    return {
        "pod_selector": _any_of(names),
        "policy_types": ["Ingress"],
        "ingress": [{"from_": peers}],
    }


def _pods_of(name: str) -> LabelSelectorArgsDict:
    """Also the pods of `ops run`."""
    return _any_of([name, name + RUN])


def _any_of(names: Iterable[str]) -> LabelSelectorArgsDict:
    values = sorted({*names})
    return {"match_expressions": [{"key": NAME, "operator": "In", "values": values}]}


def _ports(*ports: int, udp: bool = False) -> list[networking.NetworkPolicyPortArgsDict]:
    return [{"protocol": "UDP" if udp else "TCP", "port": port} for port in sorted(ports)]
