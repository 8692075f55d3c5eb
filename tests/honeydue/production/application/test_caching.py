"""Test which routes tell Cloudflare not to cache. test_traefik.py has the real responses."""

from __future__ import annotations

from honeydue.production.application.traefik_middlewares import ANNOTATION
from tests.support.declared import declared


def test_the_first_middleware_of_every_route_forbids_caching() -> None:
    resources = declared()
    specs = {item.name: item.inputs["spec"] for item in resources if "Middleware" in item.type}
    ingresses = [item for item in resources if item.type.endswith("/v1:Ingress")]
    assert ingresses
    for ingress in ingresses:
        chain = ingress.inputs["metadata"]["annotations"][ANNOTATION]
        first = specs[chain.removeprefix("honeydue-").partition("@")[0]]
        headers = first["headers"]["customResponseHeaders"]
        assert headers == {"Cloudflare-CDN-Cache-Control": "no-store"}
