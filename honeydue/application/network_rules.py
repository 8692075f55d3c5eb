"""Who may talk to whom: the namespace's NetworkPolicies as plain data.

K3s enforces them with its embedded kube-router controller. Default is deny, both ways; what follows
is the whole list of what is allowed. Traffic from a pod's own node (kubelet's probes) is always
allowed, by the NetworkPolicy API's own definition.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from honeydue.application.manifests import DATABASE, NAME, REDIS, WORKLOADS
from honeydue.config import networks

Spec = dict[str, Any]

# HTTPS (APNs, FCM, Backblaze B2) and APNs' alternative port.
ALWAYS_EXTERNAL: Final = frozenset({443, 2197})

LINK_LOCAL: Final = "169.254.0.0/16"  # holds 169.254.169.254: user_data, and so the cluster's CAs


def vtep_addresses() -> list[str]:
    """The address of `flannel.1` on every node that could ever be: `x.y.z.0/32` of each /24.

    Traefik runs in the host's network. Its packets to a pod on *another* node leave through
    flannel's VXLAN device and carry that device's address, the first one of the sending node's
    share of the pod CIDR, and not the node's private address (kube-router issue 332 describes the
    same). A replaced node gets the next free share, so today's three addresses would not be right
    for long; and as no pod is ever given a network's first address, all of them together still
    admit nodes only.
    """
    return [f"{share.network_address}/32" for share in networks.PODS.subnets(new_prefix=24)]


def external_ports(environment: Mapping[str, str]) -> tuple[int, ...]:
    """TCP ports of what is outside: each `*_PORT` of the env file, and HTTPS.

    The application's own `PORT` has no underscore before it and is left out.
    """
    ports = set(ALWAYS_EXTERNAL)
    ports |= {
        int(value)
        for key, value in environment.items()
        if key.endswith("_PORT") and value.isdigit()
    }
    return tuple(sorted(ports))


def network_policies(ports: Sequence[int]) -> dict[str, Spec]:
    """Name → spec of every policy. `ports`: of external services."""
    trusted = [w.name for w in WORKLOADS if w.secrets]  # those with passwords to anything
    others = [w.name for w in WORKLOADS if not w.secrets]
    outside: Spec = {
        "ipBlock": {
            "cidr": "0.0.0.0/0",
            # Outside means outside: neither nodes nor their API server, etcd and kubelet, neither
            # pods nor services, nor the metadata service.
            "except": [
                *map(str, (networks.PRIVATE, networks.PODS, networks.SERVICES)),
                LINK_LOCAL,
            ],
        }
    }
    dns: Spec = {
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "kube-system"}},
        "podSelector": {"matchLabels": {"k8s-app": "kube-dns"}},
    }
    policies: dict[str, Spec] = {
        "default-deny": {"podSelector": {}, "policyTypes": ["Ingress", "Egress"]},
        "allow-dns": _egress(
            [*trusted, *others, DATABASE], to=dns, ports=[("UDP", 53), ("TCP", 53)]
        ),
        "allow-external": _egress(trusted, to=outside, ports=[("TCP", port) for port in ports]),
        # A database to restore into, and a bucket, may have any port.
        "allow-backups": {
            "podSelector": _any_of([DATABASE]),
            "policyTypes": ["Egress"],
            "egress": [{"to": [outside]}],
        },
        "allow-https": _egress(others, to=outside, ports=[("TCP", 443)]),
    }
    # Traefik by its addresses, as policies cannot select pods in the host's network: the node's
    # private one (what host-gw or a masquerading kube-proxy would show) and flannel's.
    traefik = [{"ipBlock": {"cidr": str(networks.NODES)}}]
    traefik += [{"ipBlock": {"cidr": cidr}} for cidr in vtep_addresses()]
    for workload in WORKLOADS:
        if workload.port is not None:
            policies[f"allow-traefik-to-{workload.name}"] = {
                "podSelector": {"matchLabels": {NAME: workload.name}},
                "policyTypes": ["Ingress"],
                "ingress": [{"from": traefik, "ports": [_port("TCP", workload.port)]}],
            }
    policies["allow-clients-to-redis"] = {
        "podSelector": {"matchLabels": {NAME: REDIS.name}},
        "policyTypes": ["Ingress"],
        "ingress": [
            {
                "from": [{"podSelector": _any_of(trusted)}],
                "ports": [_port("TCP", REDIS.port)],
            }
        ],
    }
    policies["allow-redis"] = _egress(
        trusted,
        to={"podSelector": {"matchLabels": {NAME: REDIS.name}}},
        ports=[("TCP", REDIS.port)],
    )
    return policies


def _egress(names: Sequence[str], *, to: Spec, ports: list[tuple[str, int]]) -> Spec:
    return {
        "podSelector": _any_of(names),
        "policyTypes": ["Egress"],
        "egress": [{"to": [to], "ports": [_port(protocol, port) for protocol, port in ports]}],
    }


def _any_of(names: Sequence[str]) -> Spec:
    return {"matchExpressions": [{"key": NAME, "operator": "In", "values": list(names)}]}


def _port(protocol: str, port: int) -> Spec:
    return {"protocol": protocol, "port": port}
