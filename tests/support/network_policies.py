"""Evaluates the NetworkPolicies that the program declares."""

from __future__ import annotations

from collections.abc import Collection
from ipaddress import IPv4Address, IPv4Network
from typing import Any

from tests.support import sample
from tests.support.declared import declared, selects

POLICY = "kubernetes:networking.k8s.io/v1:NetworkPolicy"
APPLE, METADATA = "17.188.143.34", "169.254.169.254"
NODE, POD, SERVICE = "10.10.1.12", "10.42.1.7", "10.43.0.10"
FLANNEL, BRIDGE = "10.42.255.0", "10.42.1.1"
"""Node addresses: the source of Traefik's cross-node traffic, and one any container can claim."""


def admits(peer: dict[str, Any], other: str) -> bool:
    """Return whether a policy peer matches `other`, an IP address or a workload name."""
    if "ipBlock" in peer:
        block = peer["ipBlock"]
        if not other[0].isdigit():
            return False
        inside, *excepted = (
            IPv4Address(other) in IPv4Network(cidr)
            for cidr in (block["cidr"], *block.get("except", []))
        )
        return inside and not any(excepted)
    if "namespaceSelector" in peer:
        return bool(other == peer["podSelector"]["matchLabels"].get("k8s-app"))
    return not other[0].isdigit() and other != "kube-dns" and selects(peer["podSelector"], other)


def is_open(specs: Collection[Any], client: str, server: str, port: int) -> bool:
    """Return whether the policies on both sides allow the connection."""
    sides = (("egress", client, server), ("ingress", server, client))
    ours = [side for side in sides if not side[1][0].isdigit() and side[1] != "kube-dns"]
    return all(allowed(specs, *side, port) for side in ours)


def reaches(client: str, server: str, port: int, *changes: sample.Change) -> bool:
    specs = [policy.inputs["spec"] for policy in declared(*changes).all(POLICY)]
    return is_open(specs, client, server, port)


def allowed(specs: Collection[Any], direction: str, name: str, other: str, port: int) -> bool:
    """Return whether any policy that selects the pods of `name` allows the connection."""
    who = "from" if direction == "ingress" else "to"
    return any(
        ("ports" not in rule or port in [entry["port"] for entry in rule["ports"]])
        and (who not in rule or any(admits(peer, other) for peer in rule[who]))
        for spec in specs
        if selects(spec["podSelector"], name)
        for rule in spec.get(direction, [])
    )
