"""Seeded samples of the kill points, event sequences and simulations that are too many to run.

The gate always runs the same sample. `make test-gate SWEEP=7` runs the tests that are marked
`sampled` with seed 7, and with ten times as many cases.
"""

from __future__ import annotations

import os
import random
from collections.abc import Callable, Sequence
from typing import Any, Final, TypeVar

import hypothesis
import pytest

SWEEP: Final = os.environ.get("SWEEP", "")
SEED: Final = int(SWEEP or 5)
"""With the default, the scenarios kill the rebuild and the move halfway."""
FACTOR: Final = 10 if SWEEP else 1
only_in_a_sweep: Final = pytest.mark.skipif(not SWEEP, reason="only a sweep has the time")
"""For a test that the gate has no time for. Mark it `sampled` too, or no sweep selects it."""

Case = TypeVar("Case")
Test = TypeVar("Test", bound=Callable[..., None])


def cases(population: Sequence[Case], count: int) -> list[Case]:
    """Return a sample of `count` cases, or more in a sweep, in their original order."""
    size = min(count * FACTOR, len(population))
    indexes = random.Random(SEED).sample(range(len(population)), size)
    return [population[index] for index in sorted(indexes)]


def includes(case: str) -> bool:
    """Select a tenth of the cases that a test finds as it runs, or all of them in a sweep."""
    return random.Random(f"{SEED} {case}").random() < FACTOR / 10


def seeds(count: int) -> range:
    """Return `count` seeds for a simulation, or more in a sweep."""
    size = count * FACTOR
    return range(SEED * size, (SEED + 1) * size)


def examples(count: int, **settings: Any) -> Callable[[Test], Test]:
    """Make a Hypothesis test try `count` examples, or more in a sweep, on a machine of any speed.

    `settings` are further arguments of `hypothesis.settings`.
    """
    configure = hypothesis.settings(
        max_examples=count * FACTOR,
        deadline=None,
        database=None,
        suppress_health_check=list(hypothesis.HealthCheck),
        **settings,
    )

    def decorate(test: Test) -> Test:
        return hypothesis.seed(SEED)(configure(test))

    return decorate
