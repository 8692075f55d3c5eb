"""Who may talk to whom: the namespace's NetworkPolicies.

K3s enforces them with its embedded kube-router controller. Default is deny, both ways; what follows
is the whole list of what is allowed. Traffic from a pod's own node (kubelet's probes) is always
allowed, by the NetworkPolicy API's own definition.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Final

from pulumi_kubernetes.meta.v1 import LabelSelectorArgsDict
from pulumi_kubernetes.networking import v1 as networking

from honeydue.application.redis_manifests import REDIS
from honeydue.clients.kubernetes import NAME
from honeydue.config import networks, services
from honeydue.config.services import ALL, PRE_DEPLOY, RUN, Service, Table
from honeydue.config.settings import Settings
from honeydue.config.table import filled
from honeydue.kubernetes.manifests import DATABASE

Policy = networking.NetworkPolicySpecArgsDict
Peer = networking.NetworkPolicyPeerArgsDict

HTTPS: Final = 443
APNS: Final = 2197  # Apple's second port for push messages
API_SERVER: Final = 6443
_SCHEMES: Final = {
    **{"postgres": 5432, "postgresql": 5432, "mysql": 3306, "mongodb": 27017, "http": 80},
    **{"redis": 6379, "rediss": 6379, "amqp": 5672, "amqps": 5671, "smtp": 587, "smtps": 465},
}
"""The port of a URL that names none."""
# A host outside has a dot in its name. A scheme may have a suffix: postgresql+psycopg.
_HOST: Final = r"(?<![\w.-])(?!0\.0\.0\.0|127\.)[\w-]+(?:\.[\w-]+)+"
_WITH_PORT: Final = re.compile(rf"{_HOST}:(\d{{1,5}})\b(?!\S*@)|(?i:(?<![\w-])port=)(\d{{1,5}})\b")
_WITHOUT_PORT: Final = re.compile(rf"\b([a-z]+)[\w+]*://(?:\S*@)?{_HOST}(?![\w.:-]|\S*@)")

LINK_LOCAL: Final = "169.254.0.0/16"  # holds 169.254.169.254: user_data, and so the cluster's CAs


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


def external_ports(settings: Settings, service: Service) -> set[int]:
    """The TCP ports outside of the cluster that a row may reach: HTTPS, the value of each of its
    variables and secrets whose name ends with `_PORT`, and the port of each address in them."""
    values = settings.values_of(service)
    ports = [HTTPS, *([APNS] if service.secrets == ALL else ())]
    for name, value in values.items():
        if re.search("(_|^PG)PORT$", name) and filled(value, values).isdecimal():
            ports.append(int(filled(value, values)))
    texts = [*values.values(), *service.command, *(f.text or "" for f in service.files.values())]
    for text in (filled(text, values) for text in texts):
        ports += [int(after_host or other) for after_host, other in _WITH_PORT.findall(text)]
        ports += [_SCHEMES.get(scheme, HTTPS) for scheme in _WITHOUT_PORT.findall(text)]
        if re.search(r"\bhost=", text) and "port=" not in text:  # libpq's other form
            ports.append(_SCHEMES["postgres"])
    return {port for port in ports if 0 < port < 65536}


def network_policies(settings: Settings) -> dict[str, Policy]:
    """Name → spec of every policy."""
    dns: Peer = {
        "namespace_selector": {"match_labels": {"kubernetes.io/metadata.name": "kube-system"}},
        "pod_selector": {"match_labels": {"k8s-app": "kube-dns"}},
    }
    pods = services.with_pre_deploy_jobs(settings.services)
    pods.sort(key=lambda pod: pod.secrets != ALL)
    everybody = [*(pod.name for pod in pods), DATABASE]
    everybody += [REDIS.name] if services.has_redis(settings.services) else []
    return {
        "default-deny": {"pod_selector": {}, "policy_types": ["Ingress", "Egress"]},
        "allow-dns": _egress(
            everybody, {"to": [dns], "ports": [*_ports(53, udp=True), *_ports(53)]}
        ),
        **_to_the_outside(settings, pods),
        **_from_traefik(settings.services),
        **_calls(settings.services, pods),
    }


def _to_the_outside(settings: Settings, pods: Sequence[Service]) -> dict[str, Policy]:
    # Outside means outside: neither nodes nor their API server, etcd and kubelet, neither pods nor
    # services, nor the metadata service.
    inside = [*map(str, (networks.PRIVATE, networks.PODS, networks.SERVICES)), LINK_LOCAL]
    outside: Peer = {"ip_block": {"cidr": "0.0.0.0/0", "except_": inside}}
    # A database to restore into, and a bucket, may have any port.
    policies = {"allow-backups": _egress([DATABASE], {"to": [outside]})}
    ports = {pod.name: external_ports(settings, pod) for pod in pods}
    for title, has_all in (("allow-external", True), ("allow-https", False)):
        if not (group := [pod.name for pod in pods if (pod.secrets == ALL) == has_all]):
            continue
        common = set.intersection(*(ports[name] for name in group)) if has_all else {HTTPS}
        policies[title] = _egress(group, {"to": [outside], "ports": _ports(*common)})
        for name in group:
            if own := ports[name] - common:
                rule: networking.NetworkPolicyEgressRuleArgsDict = {"to": [outside]}
                rule["ports"] = _ports(*own)
                policies[f"allow-external-from-{name}"] = _egress([name], rule)
    if readers := [pod.name for pod in pods if pod.reads_pods]:
        # Policies see the address behind the Service `kubernetes`: that of a manager.
        managers: Peer = {"ip_block": {"cidr": str(networks.NODES)}}
        policies["allow-api-server"] = _egress(
            readers, {"to": [managers], "ports": _ports(API_SERVER)}
        )
    return policies


def _from_traefik(table: Table) -> dict[str, Policy]:
    # Traefik by its addresses, as policies cannot select pods in the host's network: the node's
    # private one (what host-gw or a masquerading kube-proxy would show) and flannel's.
    traefik: list[Peer] = [
        {"ip_block": {"cidr": cidr}} for cidr in (str(networks.NODES), *flannel_addresses())
    ]
    return {
        f"allow-traefik-to-{service.name}": _ingress(service.name, traefik, service.port)
        for service in table.values()
        if service.hosts and service.port
    }


def _calls(table: Table, pods: Sequence[Service]) -> dict[str, Policy]:
    """Both directions of each call. The port is the pod's, and not that of its Service."""
    callers: dict[str, list[str]] = defaultdict(list)
    for pod in pods:
        for name in dict.fromkeys(pod.calls):
            callers[name].append(pod.name)
    if REDIS.name in callers:  # A new pod replicates the old one, and then the other way round.
        callers[REDIS.name].append(REDIS.name)
    policies = {}
    for name, clients in callers.items():
        port = REDIS.port if name == services.REDIS else table[name].port
        assert port  # table.py refuses a call to a row without one
        server: Peer = {"pod_selector": {"match_labels": {NAME: name}}}
        policies[f"allow-clients-to-{name}"] = _ingress(
            name, [{"pod_selector": _any_of(clients)}], port
        )
        title = "allow-redis" if name == services.REDIS else f"allow-calls-to-{name}"
        policies[title] = _egress(clients, {"to": [server], "ports": _ports(port)})
    return policies


def _egress(names: Iterable[str], rule: networking.NetworkPolicyEgressRuleArgsDict) -> Policy:
    return {"pod_selector": _any_of(names), "policy_types": ["Egress"], "egress": [rule]}


def _ingress(name: str, peers: Sequence[Peer], port: int) -> Policy:
    return {
        "pod_selector": {"match_labels": {NAME: name}},
        "policy_types": ["Ingress"],
        "ingress": [{"from_": peers, "ports": _ports(port)}],
    }


def _any_of(names: Iterable[str]) -> LabelSelectorArgsDict:
    """Also the pods of `ops run` for these rows."""
    values = list(names)
    values += [
        name + RUN for name in values if name != REDIS.name and not name.endswith(PRE_DEPLOY)
    ]
    return {"match_expressions": [{"key": NAME, "operator": "In", "values": values}]}


def _ports(*ports: int, udp: bool = False) -> list[networking.NetworkPolicyPortArgsDict]:
    return [{"protocol": "UDP" if udp else "TCP", "port": port} for port in sorted(ports)]
