"""Test that the rate limiting rule of version 3.2 survives the upgrade."""

from __future__ import annotations

import json

import pytest

from honeydue.cloudflare.client_limit import SETTING
from honeydue.release.history.store import STASH
from tests.support.fake_production import FakeProduction
from tests.support.fake_pulumi import resource, secret, urn, with_settings

RULESET = "cloudflare:index/ruleset:Ruleset"
URN = urn(f"honeydue:cloudflare:Edge$honeydue:cloudflare:Guard${RULESET}", "edge-client-limit")


@pytest.mark.parametrize(
    "command", ["deploy --settings-only", "rollback", "repair", "rebuild --new-keys --stack prod"]
)
def test_no_command_runs_while_it_would_delete_the_rule(prod: FakeProduction, command: str) -> None:
    prod.deploy("bbbbbbb", "aaaaaaa")
    prod.pulumi.resources.append(resource(RULESET, "", urn=URN, id="1"))
    prod.edit({SETTING: 100})

    prod.refuses(f"{command} --yes", "no longer supported")

    assert f"state delete --yes --target-dependents '{URN}'" in prod.output
    assert (f"config rm --path {SETTING}" in prod.output) == (command != "rollback")


def test_a_rollback_reads_stored_settings_that_have_the_limit(prod: FakeProduction) -> None:
    prod.deploy("bbbbbbb", "aaaaaaa")
    stored = json.dumps(with_settings(prod.stack.history().infrastructure, {SETTING: 100}))
    prod.pulumi.forget(STASH)
    prod.pulumi.resources.append(resource(STASH, "infrastructure", {"input": secret(stored)}))

    assert prod.ops("rollback --yes") == 0
