"""Test that a staging stack gets no access to production's servers, hosts or data."""

from __future__ import annotations

import io
import json

import pytest

from honeydue.config.changes import value
from honeydue.config.models import validators
from honeydue.ops.pulumi.stack import Stack
from honeydue.ops.setup import questions, staging
from tests.support import sample
from tests.support.fake_production import HOST, SECRETS, FakeProduction
from tests.support.fake_pulumi import read_config, secure


def test_staging_gets_none_of_the_credentials_for_productions_data(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("sys.stdin", io.StringIO("none\n"))
    secrets = sample.CONFIG["secrets"] | {"DATABASE_URL": "postgres://production"}
    dns_token = "dns-token-" * 4
    prod.edit(
        {
            "honeydue:alerts": {"dnsToken": secure(dns_token)},
            "honeydue:services": sample.CONFIG["services"],
            "honeydue:environment": sample.CONFIG["environment"] | {"POSTGRES_DB": "production"},
            "honeydue:secrets": {name: secure(text) for name, text in secrets.items()},
        }
    )
    stack = Stack("staging", prod.folder)

    shared = staging.copy_settings(stack)

    names = ("POSTGRES_PASSWORD", "SECRET_KEY", "B2_KEY_ID", "B2_APP_KEY", "DATABASE_URL")
    assert not {secrets[name] for name in names} & set(shared.values())
    assert "honeydue:hcloudToken" not in shared
    assert dns_token not in shared.values()
    config = stack.settings.written()
    assert {config["honeydue:environment"][name] for name in ("POSTGRES_DB", "B2_BUCKET_NAME")} == {
        "CHANGE_ME"
    }
    assert "secure" not in json.dumps(config)


def test_staging_has_its_own_servers_hosts_and_buckets(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch
) -> None:
    variables = {"MEDIA": "uploads", "URL": f"https://{HOST}/v1"}
    prod.edit({"honeydue:environment": variables, "honeydue:services.api.hosts": [HOST]})
    monkeypatch.setattr("sys.stdin", io.StringIO("1\nstaging-uploads\n"))
    stack, production = Stack("staging", prod.folder), prod.file.read_text()

    staging.copy_settings(stack)

    config = stack.settings.written()
    assert HOST not in json.dumps(config)
    assert value(config, "honeydue:environment.MEDIA") == "staging-uploads"
    assert value(config, "honeydue:cluster.nodes") == [{"name": "honeydue-staging-1"}]
    assert prod.file.read_text() == production


def test_staging_gets_its_own_database_bucket_and_secret_key_whatever_the_operator_shares(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch
) -> None:
    shared = {"DB_HOST": "db.vendor.net", "DB_NAME": "live", "B2_BUCKET_NAME": "live"}
    prod.edit({"honeydue:environment": shared})
    prod.edit({"honeydue:services.api.environment": {"POSTGRES_DB": "live", "S3_BUCKET": "live"}})
    monkeypatch.setattr("sys.stdin", io.StringIO("none\n" + "own\n" * 4))
    stack = Stack("staging", prod.folder)

    staging.copy_settings(stack)
    questions.fill(stack, questions.application_questions(stack))

    config = read_config(stack.settings.file)
    assert config["honeydue:environment"] == shared | {"DB_NAME": "own", "B2_BUCKET_NAME": "own"}
    assert "live" not in json.dumps(config)
    key = value(config, "honeydue:secrets.SECRET_KEY")
    assert validators.require_random_secret(key) != SECRETS["honeydue:secrets.SECRET_KEY"]


def test_init_keeps_an_existing_staging_file_and_encrypts_the_shared_tokens(
    prod: FakeProduction,
) -> None:
    file = prod.folder / "Pulumi.staging.yaml"
    own = {"honeydue:release": "bbbbbbb", "docker:registryAuth": [{"address": "registry.test"}]}
    file.write_text(json.dumps({"config": own}))

    assert prod.ops("init --stack staging") == 1, "the first prompt has no answer"

    config = read_config(file)
    assert config["honeydue:release"] == "bbbbbbb"
    assert config["honeydue:cloudflareToken"] == SECRETS["honeydue:cloudflareToken"]


@pytest.mark.parametrize("path", ["serverType", "nodes[0].serverType"])
def test_staging_gets_productions_location_with_a_type_that_is_sold_there(
    prod: FakeProduction, path: str
) -> None:
    prod.edit({"honeydue:cluster.location": "ash", f"honeydue:cluster.{path}": "cpx31"})
    stack = Stack("staging", prod.folder)
    staging.copy_settings(stack)
    cluster = stack.settings.get("honeydue:cluster")
    assert (cluster["location"], cluster["serverType"]) == ("ash", "cpx31")
