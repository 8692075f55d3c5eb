"""Test that the work of validation grows only linearly with the number of variables."""

from __future__ import annotations

import cProfile
from collections.abc import Callable

import pytest

from tests.support.sample import EVERYTHING, Change, both, problems, with_service


def own_variables(count: int) -> Change:
    return with_service("api", environment={f"OPTION_{n}": f"value {n}" for n in range(count)})


def references(count: int) -> Change:
    chain = {f"OPTION_{n + 1}": f"$(OPTION_{n})" for n in range(count)}
    return with_service("api", environment={"OPTION_0": "$(BASE_URL)", **chain})


def variables_of_a_migration(count: int) -> Change:
    variables = {f"STEP_{n}": f"$(OPTION_{n})" for n in range(count)}
    migration = {"command": ["migrate"], "environment": variables}
    return both(own_variables(count), with_service("api", preDeploy=migration))


def count_calls(change: Change) -> int:
    """Return how many functions a validation calls."""
    with cProfile.Profile() as profile:
        assert not problems(EVERYTHING, change)
    return sum(function.callcount for function in profile.getstats())


@pytest.mark.parametrize("add", [own_variables, references, variables_of_a_migration])
def test_each_further_variable_costs_the_same(add: Callable[[int], Change]) -> None:
    count_calls(add(1))  # This fills the caches, such as that of the regular expressions.
    small, medium, large = (count_calls(add(count)) for count in (20, 40, 60))
    assert large - medium < 1.05 * (medium - small)


def test_variables_that_cannot_be_expanded_because_of_a_cycle_are_reported() -> None:
    cycle = with_service("api", environment={"A": "$(B)", "B": "$(A)"})
    (problem,) = problems(EVERYTHING, cycle)
    assert "reference each other" in problem.cause
