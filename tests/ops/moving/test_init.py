"""`ops init --from`, which only notes the old cluster."""

from __future__ import annotations

from pathlib import Path

import pytest

from honeydue.config import versions
from tests.support.fake_production import FakeProduction, kubeconfig

SECRET_KEY = "the-key-that-has-signed-every-session-so-far"


@pytest.fixture
def old(prod: FakeProduction) -> Path:
    (prod.folder / "old.yaml").write_text(kubeconfig(["old-9"]))
    return prod.folder / "old.yaml"


@pytest.fixture
def new(prod: FakeProduction) -> FakeProduction:
    prod.edit({"honeydue:services.api.smokeTest": [], "honeydue:k3s": versions.K3S})
    prod.pulumi.resources.clear()
    return prod


def test_it_asks_for_the_secret_key_instead_of_generating_one(
    new: FakeProduction, old: Path
) -> None:
    new.edit({"honeydue:secrets.SECRET_KEY": "CHANGE_ME"})
    assert new.ops(f"init --from {old}", piped=[SECRET_KEY]) == 0
    assert new.setting("honeydue:secrets.SECRET_KEY") == SECRET_KEY
    assert new.setting("honeydue:move") == {"kubeconfig": str(old)}
    assert not new.plaintext(SECRET_KEY)
    assert new.changes_nothing(f"init --from {old}") == 0


def test_it_warns_of_a_secret_key_that_a_plain_init_may_have_generated(
    new: FakeProduction, old: Path
) -> None:
    assert new.ops(f"init --from {old}") == 0
    assert "config set --secret --path honeydue:secrets.SECRET_KEY" in new.output


def test_it_refuses_a_missing_file_and_a_deployed_stack(prod: FakeProduction, old: Path) -> None:
    prod.refuses(f"init --from {old}.missing", "there is no file")
    prod.refuses(f"init --from {old}", "already been deployed")
