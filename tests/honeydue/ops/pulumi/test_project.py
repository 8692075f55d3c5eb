"""Finding the project."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final

import pytest

from honeydue import __version__
from honeydue.errors import OpsError
from honeydue.local import installation
from honeydue.ops import cli
from honeydue.ops.pulumi import project
from rehearsal.home import REPOSITORY
from tests.support.fake_production import FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.scripts import fake_tools

COMMIT: Final = "1234abcd" * 5
GIT: Final = {"url": "https://git.test/infra", "vcs_info": {"commit_id": COMMIT}}
PROJECT: Final = "name: honeydue\nruntime: { name: python, options: { toolchain: uv } }\n"
Install = Callable[[dict[str, Any]], None]


@pytest.fixture
def install(
    tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Install]:
    """Make the running code a package from this source."""
    site = tmp_path_factory.mktemp("site")
    about = site / "honeydue_infrastructure-0.dist-info"
    about.mkdir()

    def install(source: dict[str, Any]) -> None:
        (about / "direct_url.json").write_text(json.dumps(source))
        monkeypatch.setattr(installation, "ROOT", site)
        installation.source.cache_clear()

    yield install
    installation.source.cache_clear()


@pytest.mark.parametrize("folder", ["examples", "/"])
def test_a_clone_is_found_from_anywhere(folder: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(REPOSITORY / folder)
    assert project.find() == REPOSITORY


def test_a_package_searches_only_upwards(
    install: Install, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    install(GIT)
    (tmp_path / "infra/docs").mkdir(parents=True)
    (tmp_path / "infra/Pulumi.yaml").write_text(PROJECT)
    (tmp_path / "infra/.venv").symlink_to(sys.prefix)
    monkeypatch.chdir(tmp_path / "infra/docs")
    assert project.find() == tmp_path / "infra"
    monkeypatch.chdir(tmp_path)
    with pytest.raises(OpsError, match="no project"):
        project.find()


@pytest.fixture
def other(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Enter another Pulumi project inside a second clone, which has no virtualenv yet."""
    folder = tmp_path / "anna's clone"
    (folder / "examples/extras").mkdir(parents=True)
    (folder / "examples/extras/Pulumi.yaml").write_text("name: honeydue-extras\n")
    shutil.copy(REPOSITORY / "Pulumi.yaml", folder)
    monkeypatch.chdir(folder / "examples/extras")
    monkeypatch.setattr("signal.signal", lambda *_: None)
    return folder


def create_a_virtualenv(folder: Path) -> None:
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", folder / ".venv"], check=True)
    (folder / ".venv/bin/ops").touch(0o755)


def paste(error: str, path: str = "/usr/bin:/bin") -> str:
    command = error.partition("fix: ")[2].splitlines()[0]
    return subprocess.check_output(["bash", "-ec", command], env={"PATH": path}, text=True)


@pytest.mark.parametrize("command", ["status", "deploy", "rollback"])
@pytest.mark.parametrize("start", [b"name: honeydue\n", b'\xef\xbb\xbfname: "honeydue" # \xeb\r\n'])
def test_another_virtualenv_is_refused_with_the_line_that_activates_it(
    other: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    command: str,
    start: bytes,
) -> None:
    (other / "Pulumi.yaml").write_bytes(start)
    create_a_virtualenv(other)
    (other / ".venv/bin/activate").write_text("echo activated")
    monkeypatch.setattr("sys.argv", ["ops", command])
    assert cli.main([command]) == 1
    assert paste(capsys.readouterr().err) == "activated\n"


@pytest.mark.parametrize("tool", ["make", "uv"])
def test_without_a_virtualenv_only_a_rollback_runs(
    other: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], tool: str
) -> None:
    if tool == "uv":
        (other / "Pulumi.yaml").write_text(PROJECT)
    set_up = 'mkdir -p "$2/.venv/bin"; echo "echo ${0##*/} $3" > "$2/.venv/bin/activate"'
    path = fake_tools(other, **{tool: set_up, "ops": "true"})
    monkeypatch.setattr(project, "find_uv_bin", lambda: "uv")
    assert cli.main(["deploy"]) == 1
    assert paste(capsys.readouterr().err, path) in ("make setup\n", "uv sync\n")

    monkeypatch.setattr("sys.argv", ["ops", "rollback"])
    assert project.find() == other
    assert "warning: " in capsys.readouterr().err


def test_the_virtualenv_is_the_one_that_pulumi_uses(other: Path) -> None:
    (other / "my env").symlink_to(sys.prefix)
    file = other / "Pulumi.yaml"
    file.write_text(file.read_text().replace("virtualenv: .venv", "virtualenv: 'my env' # mine"))
    assert project.find() == other


def test_a_revision_records_the_version(prod: FakeProduction, install: Install) -> None:
    program = FakeProgram(prod)
    program.up({"release": "bbbbbbb"})
    install(GIT)
    assert prod.ops("rollback --yes") == 0
    versions = [run.package for run in program.history.revisions[-2:]]
    assert versions == [__version__, f"{__version__}+1234abcd"]
    install(GIT | {"vcs_info": {"commit_id": "ffffffff"}})
    prod.refuses("deploy ccccccc --yes --skip-preview", "another version of the program")
    assert installation.update_command().endswith("uv sync --locked")
