"""Test that `ops init` encrypts each secret, and overwrites no setting."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest
from werkzeug.wrappers import Response

from rehearsal.clouds.http import Listener
from rehearsal.registry.fake import FakeRegistry
from rehearsal.registry.gitea import PULL_TOKEN
from tests.support.fake_production import CONFIG, REGISTRY, SECRETS, FakeProduction
from tests.support.fake_pulumi import secure


@pytest.fixture
def healthchecks() -> Iterator[str]:
    listener = Listener(Response("OK")).start()
    yield listener.url
    listener.stop()


def test_init_encrypts_every_secret_and_a_second_run_changes_nothing(
    prod: FakeProduction, healthchecks: str
) -> None:
    prod.network.apps[REGISTRY] = FakeRegistry(prod.registry).wsgi_app
    config = json.loads(prod.file.read_text())["config"]
    for key in ("hcloudToken", "cloudflareToken", "secrets", "alerts", "database"):
        del config[f"honeydue:{key}"]
    del config["honeydue:registry"]["token"], config["docker:registryAuth"][0]["password"]
    config["honeydue:services"]["api"]["secrets"] = ["SECRET_KEY"]
    databases = {"DSN": "id", "DSN_AGAIN": "id", "MAIN_URL": "app", "PARTNER_URL": "theirs"}
    config["honeydue:secrets"] = {
        secret: secure(f"postgres://app:pw@db.vendor.net/{name}")
        for secret, name in databases.items()
    }
    prod.file.write_text(json.dumps({"encryptionsalt": "v1:salt", "config": config}))
    hcloud, cloudflare, push, _, key = SECRETS.values()
    database, access_key, secret_key = "database-password", "access-key-id", "secret-access-key"
    urgent, warning = (f"{healthchecks}/{letter * 36}" for letter in "ab")
    answers = [
        *("", "", hcloud, cloudflare, push, PULL_TOKEN, "yes", key),
        *("yes", "db.vendor.net", "app", "app", database),
        *("s3.vendor.net", "eu", "backups", access_key, secret_key),
        *("yes", urgent, warning),
    ]

    assert prod.ops("init", piped=[*answers, "/api/version/", "yes", "no"]) == 0

    assert prod.setting("honeydue:database.others") == {"DSN": True, "PARTNER_URL": False}
    generated = prod.setting("honeydue:database.backups.password")
    assert len(generated) >= 32
    assert not prod.plaintext(PULL_TOKEN, database, access_key, secret_key, generated)
    assert not prod.plaintext(urgent, warning)
    assert prod.setting("honeydue:operator") == CONFIG["honeydue:operator"]
    assert prod.changes_nothing("init") == 0


def test_the_first_init_asks_for_the_registry_before_any_token(prod: FakeProduction) -> None:
    """Otherwise a new user's tokens would be sent to the registry of the shipped stack file."""
    prod.edit({"honeydue:hcloudToken": None, "honeydue:registry.token": None})

    assert prod.ops("init", piped=["shop", "ghcr.io", "ghcr.io/acme", "anna"]) == 1

    assert "must have the form REGISTRY/ACCOUNT" in prod.output
    assert "the input ended at this prompt" in prod.output
    assert prod.setting("docker:registryAuth") == [{"address": "ghcr.io", "username": "anna"}]
    assert prod.setting("honeydue:registry") == {"namespace": "acme"}
