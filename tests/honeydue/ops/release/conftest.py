from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.commits import Repository
from tests.support.fake_production import FakeProduction
from tests.support.fake_program import FakeProgram


@pytest.fixture
def program(prod: FakeProduction) -> FakeProgram:
    return FakeProgram(prod)


@pytest.fixture
def app(tmp_path: Path, program: FakeProgram) -> Repository:
    """Provide the application's git repository, whose only commit is deployed."""
    app = Repository(tmp_path / "the app")
    program.up({"release": app.commit("Begin", tasks="1"), "app.path": str(app.folder)})
    return app
