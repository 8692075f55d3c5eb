from __future__ import annotations

import json
import os
import runpy
import shutil
import subprocess
from pathlib import Path

import pytest

from honeydue.config.overrides import REHEARSAL_BACKEND
from honeydue.ops.pulumi import project
from tests.support.fake_production import FakeClouds, FakeProduction
from tests.support.minimal_stack import Production, environment


@pytest.fixture(scope="session")
def deployed(programs: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the state of a stack that runs release aaaaaaa."""
    folder = tmp_path_factory.mktemp("deployed")
    variables = os.environ | environment(folder, programs)
    production = Production(folder)
    for words in (["stack", "init", "test"], ["up", "--yes", "--skip-preview"]):
        command = ["pulumi", *words]
        subprocess.run(command, cwd=folder, env=variables, check=True, capture_output=True)
    # This state has no secrets. With a secrets provider, every read would spend a second on a key.
    state = json.loads(production.state.read_text())
    del state["checkpoint"]["latest"]["secrets_providers"]
    production.state.write_text(json.dumps(state))
    return folder / "state"


@pytest.fixture
def production(
    programs: Path,
    deployed: Path,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> Production:
    """Provide a real Pulumi stack that runs release aaaaaaa, and point the commands at it."""
    monkeypatch.setattr(project, "find", lambda: tmp_path)
    monkeypatch.chdir(tmp_path)
    # Its program has no production to plan, and gets the request instead.
    monkeypatch.setattr("honeydue.ops.pulumi.engine.prepare", lambda request: request)
    monkeypatch.setattr("honeydue.program.apply", lambda *_: runpy.run_path("__main__.py"))
    monkeypatch.setenv("PULUMI_STACK", "test")
    for name, value in environment(tmp_path, programs).items():
        monkeypatch.setenv(name, value)
    # The preflight queries the vendors. They are down, unless the test also has `vendors`.
    for name in ("HCLOUD_ENDPOINT", "CLOUDFLARE_BASE_URL"):
        monkeypatch.setenv(name, os.environ.get(name, "http://127.0.0.1:1"))
    monkeypatch.setenv(REHEARSAL_BACKEND, os.environ["PULUMI_BACKEND_URL"])
    shutil.copytree(deployed, tmp_path / "state", dirs_exist_ok=True)
    return Production(tmp_path)


@pytest.fixture(scope="session")
def clouds(tmp_path_factory: pytest.TempPathFactory) -> FakeClouds:
    return FakeClouds(tmp_path_factory.mktemp("clouds"))


@pytest.fixture
def prod(clouds: FakeClouds, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeProduction:
    """Provide three healthy managers behind fake APIs, and point the commands at them."""
    return FakeProduction(tmp_path, clouds, monkeypatch)
