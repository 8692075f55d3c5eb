"""One whole production for all tests of this folder. They run one after the other, and each leaves
every node Ready, and an empty preview. test_life.py and test_destroy.py are the last."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.production.operator import OPS, STACK_FILE, Operator
from tests.production.user import User


@pytest.fixture(scope="package")
def begun(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Operator, str]]:
    """A newcomer, and what his first command printed: `make rehearse`."""
    newcomer = Operator.in_folder(tmp_path_factory.mktemp("production"))
    answer = newcomer.rehearsal()
    try:
        assert answer.code == 0, answer.text
        yield newcomer, answer.out
    finally:
        newcomer.rehearsal("reset")


@pytest.fixture(scope="package")
def operator(begun: tuple[Operator, str]) -> Operator:
    """Production runs."""
    return begun[0]


@pytest.fixture(scope="package")
def user(operator: Operator) -> User:
    return User(operator)


@pytest.fixture(autouse=True)
def _put_back(operator: Operator, request: pytest.FixtureRequest) -> Iterator[None]:
    """A test that fails leaves production half changed, and must not make the next ones fail."""
    file, failed = operator.checkout / STACK_FILE, request.session.testsfailed
    before = file.read_text()
    yield
    if request.session.testsfailed > failed:
        file.write_text(before)
        operator.run("pulumi", "cancel", "--yes")
        operator.run(*OPS, "rebuild", "--yes", "--allow-danger")
