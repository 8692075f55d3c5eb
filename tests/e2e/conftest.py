"""Gives each test file its own rehearsal, and replaces it after a failed test.

A file or a test selects its setup with `pytest.mark.production(setup=…)`; see setups.py. Every
test must pass on a new rehearsal, and after the earlier tests of its file.
"""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from rehearsal import serve
from rehearsal.home import Home
from tests.e2e.setups import Setup, one_node
from tests.support.operator import Operator
from tests.support.user import User


class Rehearsals:
    """Runs at most one rehearsal, and reuses it for consecutive tests with the same setup."""

    def __init__(self, folders: pytest.TempPathFactory) -> None:
        self._folders = folders
        self._operator: Operator | None = None
        self._setup: Setup | None = None

    def get(self, setup: Setup) -> Operator:
        if self._operator and self._setup is setup and serve.serving(Home(self._operator.home)):
            return self._operator
        self.discard()
        self._operator = Operator.in_folder(self._folders.mktemp("e2e"))
        setup(self._operator)
        self._setup = setup
        return self._operator

    def discard(self) -> None:
        if self._operator:
            self._operator.rehearsal("reset")
        self._operator = self._setup = None


@pytest.fixture(scope="module")
def rehearsals(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Rehearsals]:
    rehearsals = Rehearsals(tmp_path_factory)
    yield rehearsals
    rehearsals.discard()


@pytest.fixture
def operator(rehearsals: Rehearsals, request: pytest.FixtureRequest) -> Iterator[Operator]:
    """Yield the operator of a rehearsal in which no test has failed."""
    marker = request.node.get_closest_marker("production")
    failures = request.session.testsfailed
    yield rehearsals.get(marker.kwargs["setup"] if marker else one_node)
    if request.session.testsfailed > failures:
        rehearsals.discard()


@pytest.fixture
def user(operator: Operator) -> User:
    return User(operator)
