"""The Cloudflare stand-in, asked as Go's client asks. tests/plugins/test_cloudflare.py has the
rest, with the official client for Python."""

from __future__ import annotations

import inspect
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx
import pulumi_cloudflare
import pytest

from rehearsal.clouds.cloudflare import Cloudflare
from rehearsal.clouds.http import Listener

TOKEN = "t" * 40
ZONE = "0123456789abcdef0123456789abcdef"
RECORDS = f"/zones/{ZONE}/dns_records"
API = {"name": "api.myhoneydue.com", "type": "A", "content": "127.90.0.1", "ttl": 1}


@pytest.fixture
def cloud(tmp_path: Path) -> Cloudflare:
    return Cloudflare(tmp_path / "cloudflare.json", TOKEN, {ZONE: "myhoneydue.com"})


@pytest.fixture
def raw(cloud: Cloudflare) -> Iterator[httpx.Client]:
    listener = Listener(cloud.wsgi_app).start()
    url, headers = f"{listener.url}/client/v4", {"Authorization": f"Bearer {TOKEN}"}
    with httpx.Client(base_url=url, headers=headers, timeout=60) as client:
        yield client
    listener.stop()


def test_the_plugins_question_for_shadows_is_answered(raw: httpx.Client, cloud: Cloudflare) -> None:
    # terraform-provider-cloudflare 5.27 has `include_shadow_metadata = false` in every record that
    # it plans: it is a query parameter, and a refresh asks with it.
    shadow = {"include_shadow_metadata": "false"}
    made = raw.post(RECORDS, json=API, params=shadow).json()["result"]
    for method, path in (("GET", RECORDS), ("GET", f"{RECORDS}/{made['id']}")):
        assert raw.request(method, path, params=shadow).is_success
    assert raw.put(f"{RECORDS}/{made['id']}", json=API, params=shadow).is_success
    assert cloud.app.unknown == []


RECORD = {
    **API,
    "comment": "made by a test",
    "data": {"flags": 0, "tag": "issue", "value": "example.org", "priority": 1, "port": 443},
    "priority": 10,
    "private_routing": False,
    "proxied": True,
    "settings": {"ipv4_only": False, "ipv6_only": False, "flatten_cname": False},
    "tags": ["a:b"],
}
CERTIFICATE = {"csr": "", "hostnames": [], "request_type": "origin-ecc", "requested_validity": 7}
RULESET = {"description": "", "kind": "zone", "name": "a", "phase": "http_ratelimit", "rules": []}
# Named in the path or asked in the query.
NOT_IN_THE_BODY = {"__self__", "account_id", "zone_id", "setting_id", "include_shadow_metadata"}


@pytest.mark.parametrize(
    ("resource", "method", "path", "body"),
    [
        ("DnsRecord", "POST", RECORDS, RECORD),
        ("ZoneSetting", "PATCH", f"/zones/{ZONE}/settings/ssl", {"value": "off", "enabled": None}),
        ("OriginCaCertificate", "POST", "/certificates", CERTIFICATE),
        ("Ruleset", "POST", f"/zones/{ZONE}/rulesets", RULESET),
    ],
)
def test_whatever_the_package_can_declare_is_known_to_the_stand_in(  # noqa: PLR0917
    raw: httpx.Client, cloud: Cloudflare, resource: str, method: str, path: str, body: Any
) -> None:
    # The plugin can send nothing but the inputs of its schema, and this is the SDK of that schema:
    # an upgrade that brings a new one fails here and not in a deploy.
    known = inspect.signature(getattr(pulumi_cloudflare, f"{resource}Args")).parameters
    assert set(body) == set(known) - NOT_IN_THE_BODY
    raw.request(method, path, json=body)
    assert cloud.app.unknown == []


def test_the_plugins_own_defaults_of_an_access_application_are_known(
    raw: httpx.Client, cloud: Cloudflare
) -> None:
    """`modifyPlan` and `normalizeWrite…` of terraform-provider-cloudflare."""
    people = [{"email": {"email": "me@myhoneydue.com"}}]
    policy = {"name": "people", "decision": "allow", "precedence": 1, "include": people}
    body: dict[str, Any] = {
        "name": "admin",
        "domain": "admin.myhoneydue.com",
        "type": "self_hosted",
    }
    body |= {"policies": [policy], "app_launcher_visible": True}
    body |= {"http_only_cookie_attribute": True, "session_duration": "24h"}
    apps = f"/zones/{ZONE}/access/apps"
    made = raw.post(apps, json=body).json()["result"]
    read = {key: made[key] for key in ("self_hosted_domains", "destinations")}
    assert raw.put(f"{apps}/{made['id']}", json=body | read).json()["result"] == made
    assert cloud.app.unknown == []
