"""A simulated production that the tests in this directory share.

The tests run in sequence. Each must leave every node Ready and the preview empty.
test_lifecycle.py and test_destroy.py run last.
"""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.support.operator import OPS, STACK_FILE, Operator
from tests.support.user import User


@pytest.fixture(scope="package")
def first_run(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Operator, str]]:
    """Run `make rehearse` in a new checkout. Yield the operator and the output."""
    newcomer = Operator.in_folder(tmp_path_factory.mktemp("production"))
    result = newcomer.rehearsal()
    try:
        assert result.code == 0, result.text
        yield newcomer, result.out
    finally:
        newcomer.rehearsal("reset")


@pytest.fixture(scope="package")
def operator(first_run: tuple[Operator, str]) -> Operator:
    """Return the operator of the shared, running production."""
    return first_run[0]


@pytest.fixture(scope="package")
def user(operator: Operator) -> User:
    return User(operator)


@pytest.fixture(autouse=True)
def _restore_after_failure(operator: Operator, request: pytest.FixtureRequest) -> Iterator[None]:
    """Restore production after a failed test, so that later tests are unaffected."""
    file, failed = operator.checkout / STACK_FILE, request.session.testsfailed
    before = file.read_text()
    yield
    if request.session.testsfailed > failed:
        file.write_text(before)
        operator.run("pulumi", "cancel", "--yes")
        operator.run(*OPS, "rebuild", "--yes", "--allow-danger")
