"""Runs each file as one scenario: its tests are steps that share a rehearsal, in their order.

A file selects the production that it starts from with `pytest.mark.production(setup=…)`.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

import pytest

from tests.support.operator import Operator
from tests.support.user import User


class Scenario(NamedTuple):
    operator: Operator
    earlier_failures: int
    """How many tests of other files had failed when this scenario began."""


@pytest.fixture(scope="module")
def scenario(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Scenario]:
    operator = Operator.in_folder(tmp_path_factory.mktemp("e2e"))
    try:
        request.node.get_closest_marker("production").kwargs["setup"](operator)
        yield Scenario(operator, request.session.testsfailed)
    finally:
        operator.rehearsal("reset")


@pytest.fixture
def operator(scenario: Scenario, request: pytest.FixtureRequest) -> Operator:
    if request.session.testsfailed > scenario.earlier_failures:
        pytest.skip("an earlier step of this scenario failed")
    return scenario.operator


@pytest.fixture
def user(operator: Operator) -> User:
    return User(operator)
