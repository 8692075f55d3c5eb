"""Test that secrets are encrypted. test_stack.py tests edits with the real Pulumi CLI."""

from __future__ import annotations

import pytest

from tests.support.fake_production import FakeProduction
from tests.support.fake_pulumi import secret


@pytest.mark.parametrize("path", ["honeydue:secrets.NEW", "honeydue:secrets.POSTGRES_PASSWORD"])
def test_a_secret_is_neither_in_the_file_nor_in_the_process_list(
    prod: FakeProduction, path: str
) -> None:
    prod.stack.settings.write({path: "a new secret"})
    assert prod.setting(path) == "a new secret"
    assert not prod.plaintext("a new secret")


def test_decrypting_a_value_leaves_the_file_unchanged(prod: FakeProduction) -> None:
    before = prod.file.read_text()
    assert prod.stack.settings.reveal(secret("the keys")) == "the keys"
    assert prod.file.read_text() == before
