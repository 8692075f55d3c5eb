"""Test a Pulumi state after `pulumi state taint`."""

from __future__ import annotations

import pytest

from tests.support.fake_production import FakeProduction
from tests.support.fake_pulumi import resource


@pytest.mark.parametrize("command", ["repair", "rollback", "deploy --settings-only"])
@pytest.mark.parametrize("type_", ["kubernetes:apps/v1:Deployment", "pulumi:providers:kubernetes"])
def test_a_taint_is_refused_before_any_change_and_status_has_the_same_fix(
    prod: FakeProduction, command: str, type_: str
) -> None:
    prod.deploy("bbbbbbb", "aaaaaaa")
    prod.pulumi.resources.append(resource(type_, "marked", taint=True))
    prod.refuses(f"{command} --yes", "state untaint --yes")
    prod.ops("status")
    assert "state untaint --yes" in prod.output
