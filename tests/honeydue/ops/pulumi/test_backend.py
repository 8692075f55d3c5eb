"""Test when Pulumi's state is overwritten."""

from __future__ import annotations

import pytest

from honeydue.errors import OpsError, UnreachableError
from honeydue.ops.pulumi.failures import LockedError
from tests.support.fake_production import SECRETS, FakeProduction


def test_a_state_that_changed_after_it_was_read_is_not_overwritten(prod: FakeProduction) -> None:
    backend = prod.stack.backend
    read = backend.export()
    prod.deploy("aaaaaaa", "bbbbbbb")
    newer = prod.snapshot()

    with pytest.raises(OpsError):
        backend.replace_state(read)

    assert prod.snapshot() == newer


@pytest.mark.parametrize("sign", ["lock", "running_update"])
def test_the_state_of_a_running_update_is_not_overwritten(prod: FakeProduction, sign: str) -> None:
    backend = prod.stack.backend
    edited = backend.export()
    edited["resources"] = []
    setattr(prod.pulumi, sign, "anna@laptop (pid 1)")

    with pytest.raises(LockedError):
        backend.replace_state(edited)

    assert prod.pulumi.resources


def test_the_editable_state_has_no_plaintext_secret(prod: FakeProduction) -> None:
    assert SECRETS["honeydue:hcloudToken"] not in prod.stack.backend.export().text


def test_pulumi_cloud_gets_no_key_to_the_secrets(prod: FakeProduction) -> None:
    prod.stack.backend.create_stack()
    assert "--secrets-provider passphrase" in prod.pulumi.command_lines[0]


def test_an_unreachable_backend_is_explained_when_its_url_is_read(prod: FakeProduction) -> None:
    prod.pulumi.is_offline = lambda: True

    with pytest.raises(UnreachableError):
        prod.stack.backend.url()
