"""What a preview says of hosts that others have, or that a broken run has left."""

from __future__ import annotations

from typing import Any

import pytest

from honeydue.cloudflare import guard
from honeydue.cloudflare import taken as hosts
from honeydue.cloudflare.client import Cloudflare
from honeydue.errors import RefusedError
from tests.settings import sample

SETTINGS = sample.settings()


def record(name: str, content: str, comment: str = "", type_: str = "A") -> dict[str, Any]:
    return {"name": name, "type": type_, "content": content, "comment": comment, "proxied": True}


def test_each_record_that_also_has_our_host_is_told_with_what_it_means() -> None:
    by_staging = "honeydue-staging-1, made by Pulumi stack staging"
    found = [
        record("api.myhoneydue.com", "203.0.113.1", "honeydue-1, made by Pulumi stack prod"),
        record("api.myhoneydue.com", "203.0.113.9", "the old server"),
        record("admin.myhoneydue.com", "203.0.113.5", by_staging),
        record("myhoneydue.com", "pages.vendor.net", type_="CNAME"),
        record("myhoneydue.com", "hello", type_="TXT"),
        record("mail.myhoneydue.com", "203.0.113.8"),
    ]
    (left, old, staging, cname), refused = hosts.look(SETTINGS, found, set())
    assert "203.0.113.1, which a broken run" in left
    assert "also leads to 203.0.113.9" in old
    assert "25 %" in old
    assert "of the stack staging, which gets a part of your users" in staging
    assert "leads to pages.vendor.net" in cname
    assert refused == [], "nobody else's mistake stops production"
    known = {("api.myhoneydue.com", "A", "203.0.113.1")}
    assert left not in hosts.look(SETTINGS, found, known)[0]
    other = SETTINGS.model_copy(update={"stack": "try"})
    assert "203.0.113.5, of the stack staging" in "".join(hosts.look(other, found, known)[1])


# --- what a zone has once ---


def zone_has(monkeypatch: pytest.MonkeyPatch, found: Any) -> None:
    """Cloudflare's answer; an exception: it refuses."""

    def get(*_: object) -> Any:
        if isinstance(found, Exception):
            raise found
        return found

    monkeypatch.setattr(Cloudflare, "call", get)


def test_what_the_token_lacks_is_named_and_the_zones_own_rules_are_spared(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    zone_has(monkeypatch, [])
    assert guard.rate_rules(SETTINGS) == guard.hidden_hosts(SETTINGS) == ""
    zone_has(monkeypatch, RefusedError("Cloudflare refuses", "give the token more", "forbidden"))
    assert "give the token more" in guard.rate_rules(SETTINGS)
    assert "give the token more" in guard.hidden_hosts(SETTINGS)
    for theirs in ("default", "honeydue-staging"):
        zone_has(monkeypatch, {"name": theirs, "rules": ["theirs"]})
        assert "the zone's own rate limiting rules" in guard.rate_rules(SETTINGS)


def test_what_a_broken_run_has_left_in_the_zone_does_not_keep_ops_repair_from_it(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    zone_has(monkeypatch, {"name": "honeydue", "rules": ["ours"]})
    assert guard.rate_rules(SETTINGS) == guard.LEFT
    zone_has(monkeypatch, [{"domain": SETTINGS.dns.admin}])
    assert guard.hidden_hosts(SETTINGS) == guard.LEFT
