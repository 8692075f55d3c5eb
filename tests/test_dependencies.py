"""What the parts may use of installed packages, and of the shell's variables.

pyproject.toml says what they may import of each other, and `make lint` checks that.
"""

from __future__ import annotations

import ast
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parent.parent
# What requirements.txt and, for ops, also ops/requirements.txt install. The last two come with
# the others.
PROGRAM = {"honeydue", "pulumi", "pydantic", "pydantic_core", "yaml", "httpx", "cryptography"}
PROGRAM |= {"cloudflare", "hcloud", "cronsim", "oras", "requests", "lightkube", "httpx2"}
PROGRAM |= {"certifi", "dns"}
PROGRAM |= {"semver", "google"}  # of Pulumi's SDK
OPS = PROGRAM | {"ops", "ruamel", "typer", "rich"}


def nodes(part: str) -> Iterator[tuple[str, ast.AST]]:
    path = ROOT / part
    for file in sorted(path.rglob("*.py")) if path.is_dir() else [path]:
        for node in ast.walk(ast.parse(file.read_text())):
            yield str(file.relative_to(ROOT)), node


def imports(part: str) -> set[tuple[str, str]]:
    """File, and the package that it imports."""
    packages = set()
    for file, node in nodes(part):
        if isinstance(node, ast.Import):
            packages |= {(file, alias.name.split(".")[0]) for alias in node.names}
        elif isinstance(node, ast.ImportFrom) and node.module:
            packages.add((file, node.module.split(".")[0]))
    return packages


@pytest.mark.parametrize(
    ("part", "may"),
    [
        ("honeydue", PROGRAM),
        ("ops", OPS),
    ],
)
def test_a_part_uses_only_what_is_installed_for_it(part: str, may: set[str]) -> None:
    packages = {name for _, name in imports("honeydue") if name.startswith("pulumi_")}
    allowed = may | sys.stdlib_module_names | (packages if "pulumi" in may else set())
    assert [use for use in imports(part) if use[1] not in allowed] == []


def test_only_one_module_starts_subprocesses_so_shell_secrets_do_not_leak() -> None:
    starts = [
        (file, "env" in {word.arg for word in node.keywords})
        for file, node in (*nodes("honeydue"), *nodes("ops"))
        if isinstance(node, ast.Call)
        and re.match(r"subprocess\.(?!CompletedProcess)", ast.unparse(node.func))
    ]
    assert {*starts} == {("honeydue/clients/processes.py", True)}


@pytest.mark.parametrize("name", ["ops", "rehearsal"])
def test_what_is_installed_is_what_is_required(name: str) -> None:
    """`make update` writes the lock files. pip itself wants a checksum of each package there."""

    def required(file: Path) -> set[str]:
        lines = file.read_text().splitlines()
        others = [file.parent / line[3:] for line in lines if line.startswith("-r ")]
        own = {line.split(";")[0].lower() for line in lines if "==" in line}
        return own.union(*map(required, others))

    locked = re.findall(r"(?m)^(\S+==[^\s;]+)", (ROOT / name / "requirements.lock").read_text())
    assert required(ROOT / name / "requirements.txt") <= {*locked}


def test_no_private_key_is_committed_outside_of_the_tests() -> None:
    """As PEM, or in base64 as a kubeconfig has it. A made-up key is too short to count."""
    key = re.compile(rb"PRIVATE KEY-----\s+[A-Za-z0-9+/]{64}|key-data: *LS0t")
    names = subprocess.check_output(["git", "ls-files", ":!tests"], cwd=ROOT, text=True)
    files = [ROOT / name for name in names.splitlines()]
    assert [file for file in files if file.is_file() and key.search(file.read_bytes())] == []
