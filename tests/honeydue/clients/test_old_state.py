"""Which versions' states the program accepts."""

from __future__ import annotations

import json

import pytest

from honeydue.clients.pulumi import state
from honeydue.errors import OpsError

RECORD = "cloudflare:index/dnsRecord:DnsRecord"


def exported(parent: str, name: str) -> str:
    entry = {"urn": f"urn:pulumi:prod::honeydue::{parent}{RECORD}::{name}", "type": RECORD}
    return json.dumps({"deployment": {"resources": [entry]}})


def test_a_stack_that_is_older_than_the_previous_version_is_refused() -> None:
    with pytest.raises(OpsError, match=r"older than 3\.3\.0"):
        state.parse(exported("honeydue:cloudflare:Dns$", "example.com-honeydue-1-aaaa"))


def test_the_operators_own_aaaa_record_is_accepted() -> None:
    assert state.parse(exported("", "mail-aaaa")).foreign
