"""The benchmark and the drill recognise their phases by lines of progress, which must exist."""

import re
from functools import cache

import pytest

from rehearsal.home import REPOSITORY
from scripts.bench.__main__ import PHASES
from scripts.drill import MILESTONES
from tests.support.texts import messages

DURING_A_DEPLOY = list(PHASES.values())[:-1]  # test_ending.py has the last one.


@cache
def all_messages() -> list[str]:
    """Return the program's texts, with "X" for each value that they interpolate."""
    sources = (REPOSITORY / "honeydue").rglob("*.py")
    return [message for source in sources for message in messages(source)]


@pytest.mark.parametrize("marker", DURING_A_DEPLOY)
def test_each_phase_of_the_benchmark_ends_with_a_line_of_progress(marker: str) -> None:
    start = re.escape(marker.replace("  api: ", "X: "))
    assert any(re.match(f"(X: )?{start}", message) for message in all_messages())


@pytest.mark.parametrize("milestone", MILESTONES)
def test_each_milestone_of_the_drill_is_a_line_of_progress(milestone: str) -> None:
    # Whether a service is rolled out or stopped is itself interpolated.
    texts = [*all_messages(), *(f"X is {message}" for message in all_messages())]
    assert any(re.fullmatch(milestone, text) for text in texts)
