"""`.envrc` prepares a new shell. These tests source it in bash, and in zsh if that is installed."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import venv
from pathlib import Path
from typing import Final

import pytest

from honeydue.ops.pulumi.passphrase import FILE, VALUE
from honeydue.ops.setup import envrc
from rehearsal.home import REPOSITORY
from tests.support.fake_production import FakeProduction
from tests.support.shipped import TEMPLATE

PATH: Final = "/usr/bin:/bin"


@pytest.fixture
def project(tmp_path: Path) -> Path:
    folder = tmp_path / "my infra"
    venv.create(folder / ".venv")
    envrc.write_if_missing(folder)
    return folder


@pytest.fixture(params=["bash", "zsh"])
def shell(request: pytest.FixtureRequest) -> str:
    return shutil.which(request.param) or pytest.skip(f"{request.param} is not installed")


def variables_after(shell: str, script: str, folder: Path, **given: str) -> dict[str, str]:
    """Run the script in a new shell that stops at any error, and return its environment."""
    variables = {"PATH": PATH, "HOME": "/home/anna", **given}
    command = [shell, "-euc", f"{script}; env"]
    output = subprocess.check_output(command, cwd=folder, env=variables, text=True)
    return dict(line.split("=", 1) for line in output.splitlines())


@pytest.mark.parametrize(
    "script", ["cd my*; source .envrc", "source my*/.envrc", "cd my*/.venv; source ../.envrc"]
)
def test_a_new_shell_is_ready_from_any_directory(shell: str, project: Path, script: str) -> None:
    variables = variables_after(shell, script, project.parent)
    assert variables["PATH"] == f"{project}/.venv/bin:{PATH}"
    assert variables[FILE] == "/home/anna/.config/honeydue/passphrase"


def test_only_another_virtualenv_is_replaced(shell: str, project: Path) -> None:
    script = "source .venv/bin/activate; PATH=/mine:$PATH; source .envrc"
    assert variables_after(shell, script, project)["PATH"] == f"/mine:{project}/.venv/bin:{PATH}"
    other = variables_after(shell, "source .envrc", project, VIRTUAL_ENV=sys.prefix)
    assert other["VIRTUAL_ENV"] == f"{project}/.venv"


@pytest.mark.parametrize("given", [{VALUE: "mine"}, {VALUE: ""}, {FILE: "/mine"}], ids=str)
def test_the_operators_passphrase_is_kept(shell: str, project: Path, given: dict[str, str]) -> None:
    variables = variables_after(shell, "source .envrc", project, **given)
    assert {name: variables[name] for name in (VALUE, FILE) if name in variables} == given


def test_a_rehearsals_shell_gets_nothing_of_production(shell: str, project: Path) -> None:
    with (project / ".envrc").open("a") as file:
        file.write(f"export {VALUE}=production PULUMI_BACKEND_URL=s3://production\n")
    rehearsal = {"HONEYDUE_REHEARSAL_BACKEND": "file:///state", VALUE: "rehearsal"}
    before = variables_after(shell, "true", project, **rehearsal)
    assert variables_after(shell, "source .envrc", project, **rehearsal) == before
    assert variables_after(shell, "source .envrc", project)[VALUE] == "production"


def test_ops_init_writes_a_private_file_once(prod: FakeProduction) -> None:
    file = prod.folder / ".envrc"
    prod.ops("init")
    assert "source .envrc" in prod.output
    assert file.stat().st_mode & 0o077 == 0
    file.write_text("mine")
    prod.ops("init")
    assert file.read_text() == "mine"


def test_make_setup_can_run_the_module(tmp_path: Path) -> None:
    subprocess.run([sys.executable, "-m", envrc.__name__], cwd=tmp_path, check=True)
    assert os.listdir(tmp_path) == [".envrc"]


@pytest.mark.parametrize("folder", [REPOSITORY, TEMPLATE], ids=["clone", "project"])
def test_git_ignores_it(folder: Path, tmp_path: Path) -> None:
    shutil.copy(folder / ".gitignore", tmp_path)
    script = "git init --quiet && git check-ignore --quiet .envrc"
    assert subprocess.run(["sh", "-c", script], cwd=tmp_path, check=False).returncode == 0
