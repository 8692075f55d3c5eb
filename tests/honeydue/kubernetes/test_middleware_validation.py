"""Test that validating a middleware leaves nothing behind, and touches no real route."""

from __future__ import annotations

import pytest

from honeydue.clients.kubernetes.client import NAME, NAMESPACE, SYSTEM, Manifest
from honeydue.errors import OpsError
from honeydue.kubernetes import middleware_validation
from honeydue.local.waiting import no_report
from tests.support.fake_api import FakeApi


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> FakeApi:
    """Provide a cluster with one Traefik pod, and an IngressRoute of the operator."""
    cluster = FakeApi()
    cluster.own_the_clock(monkeypatch, middleware_validation)
    spec = {"containers": [{"args": ["--providers.kubernetescrd"]}]}
    cluster.add_pod("traefik", "traefik", metadata={"namespace": SYSTEM}, spec=spec)
    cluster.objects["ingressroutes", NAMESPACE, "mine"] = {"metadata": {"labels": {NAME: "mine"}}}
    return cluster


def validate(cluster: FakeApi, *broken: str) -> None:
    """Validate the middleware `auth`. Traefik logs an error for routes that use a `broken` one."""

    def load(route: Manifest) -> None:
        (rule,) = route["spec"]["routes"]
        assert rule["match"].endswith(".invalid`)"), "users must not reach a test route"
        if rule["middlewares"][0]["name"] in broken:
            line = f"12:00 ERR error=invalid routerName={NAMESPACE}-{route['metadata']['name']}-1\n"
            cluster.logs["traefik"] = cluster.logs.get("traefik", "") + line

    cluster.on_create = load
    middleware_validation.validate(cluster, {"auth": "services.admin.middlewares"}, no_report)


def test_only_the_test_routes_are_deleted(cluster: FakeApi) -> None:
    before = cluster.snapshot()
    validate(cluster, "none")
    assert cluster.changed_since(before) == set()


@pytest.mark.parametrize("broken", [("auth", "none"), ()], ids=["rejected", "timed out"])
def test_a_failed_validation_also_deletes_its_test_routes(
    cluster: FakeApi, broken: tuple[str, ...]
) -> None:
    before = cluster.snapshot()
    with pytest.raises(OpsError):
        validate(cluster, *broken)
    assert cluster.changed_since(before) == set()


def test_checking_the_schema_creates_no_middleware(cluster: FakeApi) -> None:
    before = cluster.snapshot()
    middleware_validation.check_schema(cluster, "middlewares", "auth", {"compress": {}})
    assert cluster.changed_since(before) == set()
