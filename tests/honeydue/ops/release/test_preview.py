"""Test which of Pulumi's steps need --allow-danger."""

from __future__ import annotations

import re

import pytest

from honeydue.ops.release.preview import losses, show_preview
from honeydue.release.preflight.prepare import RunRequest
from tests.support.fake_production import PRIMARY_IP, RECORD, SERVER, FakeProduction
from tests.support.fake_pulumi import foreign


@pytest.mark.parametrize(
    ("op", "type_", "is_a_loss"),
    [
        ("delete", SERVER, True),
        ("replace", PRIMARY_IP, True),
        ("replace", RECORD, True),
        ("replace", "tls:index/privateKey:PrivateKey", True),
        ("replace", "random:index/randomPassword:RandomPassword", True),
        ("update", SERVER, False),
        ("delete", RECORD, False),
        ("delete", "kubernetes:core/v1:Secret", False),
    ],
)
def test_losing_a_cloud_resource_or_a_key_is_dangerous(
    prod: FakeProduction, op: str, type_: str, is_a_loss: bool
) -> None:
    prod.pulumi.steps = [(op, type_, "name")]
    assert bool(losses(show_preview(prod.stack, RunRequest()))) == is_a_loss


def test_yes_alone_deploys_no_plan_that_deletes_a_server(prod: FakeProduction) -> None:
    prod.pulumi.steps = [("delete", SERVER, "honeydue-3")]
    prod.refuses("deploy --settings-only --yes", "honeydue-3 will be deleted")


def test_the_preview_names_the_resources(prod: FakeProduction) -> None:
    prod.pulumi.steps = [("update", SERVER, "honeydue-2"), ("update", SERVER, "honeydue-1")]
    prod.pulumi.steps += [("create", RECORD, f"r{number}") for number in range(8)]
    prod.ops("deploy --settings-only --dry-run")
    assert "will update Server honeydue-1, honeydue-2\n" in prod.output
    assert "will create DnsRecord r0, r1, r2, r3, r4, r5 and 2 more\n" in prod.output


def test_the_preview_only_counts_our_generated_objects(prod: FakeProduction) -> None:
    secret, budget = "kubernetes:core/v1:Secret", "kubernetes:policy/v1:PodDisruptionBudget"
    prod.pulumi.steps = [
        ("create", "kubernetes:apps/v1:Deployment", "web"),
        ("create", "kubernetes:core/v1:ConfigMap", "web-3f2a9c"),
        ("create", budget, "web"),
        ("delete", secret, "secrets-77ab01"),
        ("update", secret, foreign(secret, "mail-login")["urn"]),
    ]
    prod.ops("deploy --settings-only --dry-run")
    assert re.findall("(?m)^  (?:Pulumi|your own) +(.*)", prod.output) == [
        "will create Deployment web; and 2 generated objects",
        "will delete 1 generated object",
        "will update Secret mail-login",
    ]
