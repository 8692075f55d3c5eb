"""Test the NetworkPolicies. tests/e2e/test_containers.py uses a real policy controller."""

from __future__ import annotations

from itertools import product

import pytest

from tests.support.declared import declared
from tests.support.network_policies import (
    APPLE,
    BRIDGE,
    FLANNEL,
    METADATA,
    NODE,
    POD,
    POLICY,
    SERVICE,
    reaches,
)
from tests.support.sample import GROWN


def test_traffic_is_denied_by_default() -> None:
    denied = {"podSelector": {}, "policyTypes": ["Ingress", "Egress"]}
    assert denied in [policy.inputs["spec"] for policy in declared().all(POLICY)]


@pytest.mark.parametrize(
    ("name", "port", "may", "may_not"),
    [
        ("api", 8000, {FLANNEL, NODE}, {POD, BRIDGE, SERVICE, APPLE, "admin", "worker"}),
        ("admin", 3000, {FLANNEL, NODE}, {POD, BRIDGE, SERVICE, APPLE, "api", "worker"}),
        ("redis", 6379, {"api", "worker", "redis"}, {"admin", POD, NODE, FLANNEL, APPLE}),
        ("worker", 8000, set(), {"api", NODE, FLANNEL}),
    ],
)
def test_ingress_policies_admit_only_the_callers(
    name: str, port: int, may: set[str], may_not: set[str]
) -> None:
    """Traefik uses the host network, so its connections come from node addresses."""
    assert {other for other in may | may_not if reaches(other, name, port)} == may
    assert not any(reaches(other, name, 22) for other in may - {NODE, FLANNEL})


@pytest.mark.parametrize(
    ("name", "ports"),
    [
        ("api", {443, 5432, 587}),  # HTTPS, PostgreSQL, SMTP
        ("worker", {443, 5432, 587}),
        ("admin", {443}),
        ("database", {22, 53, 80, 443, 587, 2197, 5432, 6379, 6443}),  # its server, its bucket
        ("redis", set()),
    ],
)
def test_egress_policies_allow_configured_services_and_nothing_internal(
    name: str, ports: set[int]
) -> None:
    tried = {22, 53, 80, 443, 587, 2197, 5432, 6379, 6443}
    assert {port for port in tried if reaches(name, APPLE, port)} == ports
    inside = (METADATA, NODE, POD, SERVICE)
    assert not any(reaches(name, other, port) for other in inside for port in tried)
    assert reaches(name, "redis", 6379) == (name in ("api", "worker", "redis"))
    assert reaches(name, "kube-dns", 53)


def test_only_declared_calls_are_allowed() -> None:
    ports = {"api": 8000, "admin": 3000, "web": 3000, "pdf": 3000, "redis": 6379}
    pods = (*ports, "worker", "agent", "cleanup", "api-pre-deploy")
    open_pairs = {
        (client, server)
        for client in pods
        for server, port in ports.items()
        if reaches(client, server, port, GROWN)
    }
    assert open_pairs == {
        *(("web", "api"), ("agent", "api"), ("web", "pdf")),
        *((client, "redis") for client in ("api", "worker", "cleanup", "api-pre-deploy")),
        ("redis", "redis"),
    }
    assert all(reaches(pod, "kube-dns", 53, GROWN) for pod in pods)
    assert reaches(NODE, "web", 3000, GROWN)
    assert not reaches(NODE, "pdf", 3000, GROWN), "it has no host"
    assert [pod for pod in pods if reaches(pod, NODE, 6443, GROWN)] == ["agent"]


@pytest.mark.parametrize("service", ["api", "web", "agent", "cleanup", "database"])
def test_an_ops_run_pod_has_its_services_egress_and_no_ingress(service: str) -> None:
    others = (APPLE, NODE, METADATA, "kube-dns", "api", "pdf", "redis")
    for other, port in product(others, (53, 443, 3000, 5432, 6379, 6443, 8000)):
        assert reaches(f"{service}.run", other, port, GROWN) == reaches(service, other, port, GROWN)
        assert not reaches(other, f"{service}.run", port, GROWN)
