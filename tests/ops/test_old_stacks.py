"""A stack that has the rate limit of version 3.2 is refused, because a run would delete it."""

from __future__ import annotations

import json

from honeydue.release.history.store import STASH
from tests.support.fake_production import FakeProduction
from tests.support.fake_pulumi import resource, secret, urn, with_settings

RULESET = "cloudflare:index/ruleset:Ruleset"
ADVICE = "finish a deploy with 3.3.0"


def test_a_state_with_the_rule_is_refused(prod: FakeProduction) -> None:
    rule = urn(f"honeydue:cloudflare:Edge$honeydue:cloudflare:Guard${RULESET}", "edge-client-limit")
    prod.pulumi.resources.append(resource(RULESET, "", urn=rule, id="1"))
    prod.refuses("deploy --settings-only --yes", ADVICE)


def test_a_state_with_the_setting_is_refused(prod: FakeProduction) -> None:
    stored = with_settings(prod.stack.history().infrastructure, {"honeydue:dns.clientLimit": 100})
    inputs = {"input": secret(json.dumps(stored))}
    prod.pulumi.forget(STASH)
    prod.pulumi.resources.append(resource(STASH, "infrastructure", inputs))
    prod.refuses("rollback --yes", ADVICE)
