"""`ops init --from`, which only reads and notes the old cluster."""

from __future__ import annotations

import re
from pathlib import Path

import httpx2
import pytest

from honeydue.config import versions
from tests.honeydue.ops.moving.two_clusters import add_an_old_cluster
from tests.support.fake_production import FakeProduction

SECRET_KEY = "the-key-that-has-signed-every-session-so-far"
ANSWERS = ["237c6b8", "ash"]


@pytest.fixture
def old(prod: FakeProduction) -> Path:
    return add_an_old_cluster(prod)


@pytest.fixture
def new(prod: FakeProduction) -> FakeProduction:
    prod.edit({"honeydue:services.api.smokeTest": [], "honeydue:k3s": versions.K3S})
    prod.pulumi.resources.clear()
    return prod


def test_it_asks_for_the_secret_key_instead_of_generating_one(
    new: FakeProduction, old: Path
) -> None:
    new.edit({"honeydue:secrets.SECRET_KEY": "CHANGE_ME"})
    assert new.ops(f"init --from {old}", piped=[*ANSWERS, SECRET_KEY]) == 0
    assert new.setting("honeydue:secrets.SECRET_KEY") == SECRET_KEY
    assert new.setting("honeydue:move") == {"kubeconfig": str(old)}
    assert not new.plaintext(SECRET_KEY)
    assert new.changes_nothing(f"init --from {old}") == 0


def test_it_warns_of_a_secret_key_that_a_plain_init_may_have_generated(
    new: FakeProduction, old: Path
) -> None:
    assert new.ops(f"init --from {old}", piped=ANSWERS) == 0
    assert "ops config set --secret SECRET_KEY" in new.output


def test_it_advises_pulumi_up_only_after_the_services_are_described(
    new: FakeProduction, old: Path
) -> None:
    assert new.ops(f"init --from {old}", piped=ANSWERS) == 0
    assert new.output.endswith(" ops init\n")
    assert "honeydue:cluster.serverType cpx31" in new.output
    assert new.ops("init") == 0
    assert new.output.endswith("up --stack prod\n")


def test_it_refuses_a_missing_file_and_a_deployed_stack(prod: FakeProduction, old: Path) -> None:
    prod.refuses(f"init --from {old}.missing", "there is no file")
    prod.refuses(f"init --from {old}", "already been deployed")


def test_it_shows_the_running_images_and_asks_for_each_commit_and_the_location(
    new: FakeProduction, old: Path
) -> None:
    web = {"build": {"path": "../web", "commit": "1111111"}, "port": 80, "hosts": ["app"]}
    new.edit({"honeydue:services.web": web, "honeydue:cluster.location": "nbg1"})
    assert new.ops(f"init --from {old}", piped=["", "237c6b8"]) == 1
    assert re.search(r"api +gitea.test/honeydue-api:237c6b8", new.output)

    assert new.ops("init", piped=["", "9f3c2ab", "", "ash"]) == 0
    assert new.output.count("Invalid value") == 2, "there is no default"
    paths = ("release", "services.web.build.commit", "cluster.location")
    assert [new.setting(f"honeydue:{path}") for path in paths] == ["237c6b8", "9f3c2ab", "ash"]


def test_it_refuses_a_file_that_is_no_working_kubeconfig_before_it_asks_anything(
    new: FakeProduction, old: Path
) -> None:
    new.edit({"honeydue:hcloudToken": None})
    new.network.kubernetes = lambda _: httpx2.Response(401, json={})
    new.refuses(f"init --from {old}", "cannot be read")
    old.write_text("-----BEGIN PRIVATE KEY-----\nMIGTAgEAMBMG\n-----END PRIVATE KEY-----\n")
    new.refuses(f"init --from {old}", "is not a kubeconfig")
    assert "MIGT" not in new.output


@pytest.mark.parametrize(("address", "after"), [("192.0.2.1", "strict"), ("192.0.2.2", "flexible")])
def test_the_clean_up_ends_a_mode_that_only_the_old_cluster_needs(
    new: FakeProduction, old: Path, address: str, after: str
) -> None:
    """`app` is not in the stack file yet. It is the old cluster's if it has the same address."""
    new.edit({"honeydue:dns.ssl": "flexible"})  # as the question for the zone has left it
    zone = f"/client/v4/zones/{new.setting('honeydue:dns.zoneId')}"
    new.clouds.request("PATCH", f"{zone}/settings/ssl", value="flexible")
    for name, content in (("api", "192.0.2.1"), ("app", address)):
        record = {"name": name, "type": "A", "content": content, "ttl": 1, "proxied": True}
        new.clouds.request("POST", f"{zone}/dns_records", **record)

    assert new.ops(f"init --from {old}", piped=ANSWERS) == 0

    assert new.stack.settings.parsed().dns.ssl == "flexible"
    new.edit({"honeydue:move": None})
    assert new.stack.settings.parsed().dns.ssl == after
