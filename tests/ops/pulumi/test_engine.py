from __future__ import annotations

from collections.abc import Callable

import pytest

from honeydue.release.run.inputs import Request
from ops.pulumi.failures import StalePlanError
from tests.support.fake_production import SERVER, FakeProduction
from tests.support.fake_pulumi import resource


@pytest.mark.parametrize(
    "interfere",
    [
        lambda prod: prod.deploy("aaaaaaa", "bbbbbbb"),
        lambda prod: prod.pulumi.forget(SERVER),
        lambda prod: prod.interrupt(resource(SERVER, "honeydue-4")),
    ],
    ids=["another release", "other resources", "a killed run"],
)
def test_an_update_does_not_overwrite_a_run_that_the_command_has_not_seen(
    prod: FakeProduction, interfere: Callable[[FakeProduction], None]
) -> None:
    stack = prod.stack
    stack.load()
    interfere(prod)

    with pytest.raises(StalePlanError):
        stack.engine.up(Request(), message="mine")

    assert not prod.pulumi.updates
