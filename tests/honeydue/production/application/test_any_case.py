"""Test which Ingress gets each spelling of a path. A scenario asks the real Traefik."""

from __future__ import annotations

import re
from typing import Final

import pytest

from honeydue.production.application.ingress import Rule, rules_of
from tests.support.sample import config, settings, with_service

HOST: Final = "myhoneydue.com"
PASSWORD: Final = {"basicAuth": {"secret": "USERS"}}
RULES: Final = rules_of(
    settings(
        config("secrets.USERS", "anna:{SHA}abc="),
        with_service(
            "api",
            hosts=["api", "@", "@/shop/own"],
            middlewares=[
                {"path": "/admin", **PASSWORD},
                {"path": "/Admin/export", "rateLimit": {"average": 1}},
                {"path": "/v1", "headers": {"frameDeny": True}},
                {"path": "/v1/a.b/", "ipAllowList": {"sourceRange": ["192.0.2.1"]}},
                {"path": "/shop/own/staff", **PASSWORD},
            ],
        ),
        with_service(
            "admin",
            hosts=["@/shop", "@/admin/x"],
            middlewares=[{"path": "/shop/orders", **PASSWORD}],
        ),
    )
)


def priority_if_matched(rule: Rule, path: str) -> int:
    """Follow Traefik's provider for Ingresses, which ranks a prefix by the length of its rule."""
    own = rule.route.path
    if rule.priority is not None:
        return rule.priority if re.search(own, path) else 0
    if own == "/":
        return len(f'Host("{HOST}") && PathPrefix("/")')
    own = own.removesuffix("/")
    text = f'Host("{HOST}") && (Path("{own}") || PathPrefix("{own}/"))'
    return len(text) if path == own or path.startswith(f"{own}/") else 0


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("/admin", "api basicauth"),
        ("/Admin", "api basicauth"),
        ("/aDMIN/users", "api basicauth"),
        ("/admin/export", "api basicauth ratelimit"),
        ("/ADMIN/EXPORT/1", "api basicauth ratelimit"),
        ("/v1/A.B", "api ipallowlist"),
        ("/shop/Orders", "admin basicauth"),
        ("/shop/own/STAFF", "api basicauth"),
        # These keep the service and the middlewares that they would have without any expression.
        ("/", "api"),
        ("/Administrator", "api"),
        ("/blog/Admin", "api"),
        ("/v1/aXb", "api"),
        ("/admin/x", "admin"),
        ("/admin/x/1", "admin"),
        ("/Shop/orders", "api"),
        ("/shop/Own/staff", "admin"),
    ],
)
def test_a_protected_path_ignores_case_and_no_request_changes_its_service(
    path: str, expected: str
) -> None:
    on_the_host = [rule for rule in RULES if rule.route.host == HOST]
    rule = max(on_the_host, key=lambda rule: priority_if_matched(rule, path))
    guards = re.findall("basicauth|ratelimit|ipallowlist", " ".join(rule.middlewares))
    assert " ".join([rule.route.service_name, *guards]) == expected
