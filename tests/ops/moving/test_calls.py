"""The import keeps what the old cluster allowed, and no more."""

from __future__ import annotations

import io
from collections.abc import Callable
from typing import Any, Final

import pytest

from honeydue.config.models.services import Services
from ops.moving import set_up
from ops.moving.routes import ANNOTATION
from ops.moving.take_over import admits_only_cloudflare
from tests.ops.moving.two_clusters import Side, TwoClusters
from tests.support.fake_production import FakeProduction

API: Final = {"podSelector": {"matchLabels": {"app": "api"}}}
CLOUDFLARE: Final = ["173.245.48.0/20", "104.16.0.0/13", "2606:4700::/32"]
Import = Callable[[], tuple[Services, str]]


@pytest.fixture
def both(prod: FakeProduction, monkeypatch: pytest.MonkeyPatch) -> TwoClusters:
    """Provide an old cluster whose api and admin share the addresses of Redis and `identity`."""
    both = TwoClusters(prod, monkeypatch)
    both.old.add_deployment("admin", port=80)
    both.old.add_deployment("identity", port=4433)
    ports = both.old.objects["services"]["identity"]["spec"]["ports"]
    ports.append({"port": 4434, "targetPort": 4434, "protocol": "TCP"})
    shared = {"CACHE": "redis://redis:6379/0", "SIGN_UP": "http://identity:4434"}
    both.old.add("configmaps", "shared", data=shared)
    for name in ("api", "admin"):
        (container,) = both.old.objects["deployments"][name]["spec"]["template"]["spec"][
            "containers"
        ]
        container["envFrom"] = [{"configMapRef": {"name": "shared"}}]
    return both


@pytest.fixture
def imported(both: TwoClusters, prod: FakeProduction, monkeypatch: pytest.MonkeyPatch) -> Import:
    def run() -> tuple[Services, str]:
        monkeypatch.setattr("sys.stdin", io.StringIO("\n"))
        set_up.take_over(prod.stack, str(both.kubeconfig))
        settings = prod.stack.settings.checked()
        return settings.services, set_up.report(settings, str(both.kubeconfig))

    return run


def restrict(old: Side, name: str, direction: str, *rules: dict[str, Any]) -> None:
    spec = {"podSelector": {"matchLabels": {"app": name}}, "policyTypes": [direction]}
    old.add("networkpolicies", f"{name}-{direction}", spec=spec | {direction.lower(): list(rules)})


@pytest.mark.parametrize(
    ("rule", "is_allowed"),
    [
        ({"from": [API]}, False),
        ({"ports": [{"port": 9121}]}, False),
        ({"from": [API, {"namespaceSelector": {"matchLabels": {"team": "a"}}}]}, True),
        ({"from": [API, {"ipBlock": {"cidr": "10.42.0.0/16"}}]}, True),
    ],
)
def test_a_call_that_the_policies_certainly_forbid_is_left_out_and_reported(
    both: TwoClusters, imported: Import, rule: dict[str, Any], is_allowed: bool
) -> None:
    for name in ("redis", "identity"):
        restrict(both.old, name, "Ingress", {"from": [API]}, rule)
    services, report = imported()
    assert {"redis", "identity"} <= set(services["api"].calls)
    for name in ("redis", "identity"):
        assert (name in services["admin"].calls) == is_allowed
        assert (f"its call of {name}: the old network" in report) != is_allowed
    assert ("REDIS" in str(services["admin"])) == is_allowed


def test_the_callers_own_policy_can_forbid_a_call(both: TwoClusters, imported: Import) -> None:
    dns = {"to": [{"namespaceSelector": {}}], "ports": [{"port": 53}]}
    restrict(both.old, "admin", "Egress", dns, {"to": [API]})
    assert imported()[0]["admin"].calls == ("api",)


def test_another_port_is_exposed_and_a_missing_migration_is_mentioned(imported: Import) -> None:
    services, report = imported()
    assert (services["identity"].port, services["identity"].expose) == (4433, (4434,))
    assert "port 4434: it is in expose, so every caller reaches it" in report
    assert "the port of the Service" not in report
    assert "no migration was found" in report


def test_an_allow_list_of_cloudflares_addresses_is_left_to_the_firewall(
    both: TwoClusters, imported: Import
) -> None:
    both.old.add("middlewares", "only", spec={"ipAllowList": {"sourceRange": CLOUDFLARE}})
    annotations = both.old.objects["ingresses"]["api"]["metadata"]["annotations"]
    annotations[f"{ANNOTATION}middlewares"] = "honeydue-only@kubernetescrd"
    services, report = imported()
    assert services["api"].middlewares == ()
    assert "the firewall does its job" in report
    assert "Middleware only" not in report


@pytest.mark.parametrize(
    "options",
    [
        {"sourceRange": [*CLOUDFLARE, "198.51.100.7"]},
        {"sourceRange": CLOUDFLARE, "ipStrategy": {"depth": 1}},
        {"sourceRange": ["10.0.0.0/8"]},
        {"sourceRange": ["104.0.0.0/8"]},
    ],
)
def test_any_other_allow_list_is_kept(options: dict[str, Any]) -> None:
    assert not admits_only_cloudflare("ipAllowList", options)
