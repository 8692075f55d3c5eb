"""Pulumi's CLI and its Python host, whether that is the official one or ours."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from honeydue.config import versions
from rehearsal.home import REPOSITORY
from rehearsal.tools import binaries
from tests.support.minimal_stack import PROJECT, environment


def preview(folder: Path, programs: Path, project: str, program: str, **more: str) -> str:
    (folder / "Pulumi.yaml").write_text(project)
    (folder / "__main__.py").write_text(program)
    variables = os.environ | environment(folder, programs) | more
    return subprocess.run(
        ["sh", "-c", "pulumi stack select --create test && pulumi preview 2>&1"],
        cwd=folder, env=variables, capture_output=True, text=True, check=False,
    ).stdout  # fmt: skip


@pytest.mark.gate
def test_the_host_takes_the_virtualenv_or_the_variable_or_else_the_path(
    tmp_path: Path, programs: Path
) -> None:
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", tmp_path], check=True)
    plain = "name: honeydue\nruntime: python\n"
    program = "print('it runs')"
    assert "it runs" not in preview(tmp_path, programs, plain, program)
    assert "it runs" in preview(
        tmp_path, programs, plain, program, PULUMI_PYTHON_CMD=sys.executable
    )
    assert "it runs" in preview(tmp_path, programs, PROJECT, program)


@pytest.mark.gate
def test_the_host_runs_pip_list_which_must_not_look_for_a_newer_pip(
    tmp_path: Path, programs: Path
) -> None:
    (tmp_path / "modules").mkdir()
    (tmp_path / "modules/pip.py").write_text(f"""
import os, sys
with open({str(tmp_path / "call")!r}, "w") as call:
    print(os.environ.get("PIP_DISABLE_PIP_VERSION_CHECK"), *sys.argv[1:], file=call)
print("[]")
""")
    modules = str(tmp_path / "modules")
    assert "it runs" in preview(tmp_path, programs, PROJECT, "print('it runs')", PYTHONPATH=modules)
    assert (tmp_path / "call").read_text() == "1 list --format json\n"


@pytest.mark.gate
def test_only_a_newer_cli_gets_a_message_with_a_fix(tmp_path: Path, programs: Path) -> None:
    assert f"v{versions.PULUMI_CLI}" == binaries.PULUMI_VERSION
    program = """
from honeydue.clients.pulumi import cli
cli.warn_of_a_newer_cli()
cli.versions.PULUMI_CLI = "3.200.0"
cli.metadata.version = lambda _: "3.201.0"
cli.warn_of_a_newer_cli()
"""
    text = preview(tmp_path, programs, PROJECT, program, PYTHONPATH=str(REPOSITORY))
    assert text.count("newer than") == text.count("newer than 3.201.0") > 0, text
