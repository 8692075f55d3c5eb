"""An owner's `git pull` merges this version's files into those that he edits, without a conflict.

Git reports a conflict if both sides have changed the same line, or two neighbouring lines. So a
release must not change a line beside one that the owner fills in, or that Pulumi reformats.
"""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest
import yaml

from rehearsal.home import REPOSITORY
from rehearsal.tools import binaries, cache
from tests.e2e import versions
from tests.support import own_resources, shipped

OWN_MIDDLEWARE = "      middlewares: [{ path: /staff, rateLimit: { average: 5 } }]\n"
KEEP_YOURS = "git checkout --ours __main__.py && git add __main__.py && git commit --no-edit"
"""The changelog's step for a conflict in `__main__.py`."""


def previous_text(file: Path) -> str:
    if not versions.has_the_previous_version():
        pytest.skip("this clone is shallow; run `git fetch --unshallow`")
    command = ["git", "show", f"{versions.PREVIOUS_VERSION}:{file.relative_to(REPOSITORY)}"]
    return subprocess.check_output(command, cwd=REPOSITORY, text=True)


@pytest.mark.parametrize(
    "file",
    [shipped.PRODUCTION, shipped.REHEARSAL, shipped.NEUTRAL, shipped.TRIAL],
    ids=lambda file: f"{file.parent.name}/{file.name}",
)
def test_no_stack_file_changes_only_in_its_comments(file: Path) -> None:
    """The owner may have edited any line, and a better comment is not worth his conflict."""
    previous, current = previous_text(file), file.read_text()
    if yaml.safe_load(current) == yaml.safe_load(previous):
        assert current == previous


def fill_in(previous: str) -> str:
    """Edit the file as an owner has: every placeholder, and a middleware of his own for admin."""
    last_line_of_admin = "      writable: [/app/.next/cache]\n"
    assert last_line_of_admin in previous
    edited = previous.replace(last_line_of_admin, last_line_of_admin + OWN_MIDDLEWARE)
    return edited.replace("CHANGE_ME", "filled-in")


def let_pulumi_rewrite(file: Path) -> None:
    """Set one value with Pulumi, which also removes blank lines and the spaces inside braces."""
    (file.parent / "Pulumi.yaml").write_text("name: honeydue\nruntime: python\n")
    variables = {
        "PULUMI_BACKEND_URL": file.parent.as_uri(),
        "PULUMI_CONFIG_PASSPHRASE": "test",
        "PULUMI_HOME": str(file.parent / "home"),
    }
    cache.make(binaries.PULUMI)
    for arguments in ("stack init prod", "config set honeydue:release abcdef1"):
        command = [binaries.PULUMI.bin / "pulumi", *arguments.split()]
        subprocess.run(command, cwd=file.parent, env=os.environ | variables, check=True)


@pytest.mark.parametrize("is_rewritten", [False, pytest.param(True, marks=pytest.mark.gate)])
def test_the_stack_file_merges_into_one_that_is_filled_in(tmp_path: Path, is_rewritten: bool):
    previous = previous_text(shipped.PRODUCTION)
    base, owners = tmp_path / "base.yaml", tmp_path / "Pulumi.prod.yaml"
    base.write_text(previous)
    owners.write_text(fill_in(previous))
    if is_rewritten:
        let_pulumi_rewrite(owners)

    merge = subprocess.run(["git", "merge-file", owners, base, shipped.PRODUCTION], check=False)

    merged = owners.read_text()
    assert merge.returncode == 0, merged
    assert "CHANGE_ME" not in merged
    assert duplicate_keys(yaml.compose(merged)) == []
    assert "/staff" in merged


def duplicate_keys(node: yaml.Node) -> list[str]:
    """Return the keys that occur twice in a map. Git merges those cleanly, but Pulumi refuses."""
    if not isinstance(node, yaml.MappingNode):
        return []
    keys = [key.value for key, _ in node.value]
    found = [key for key in keys if keys.count(key) > 1]
    for _, value in node.value:
        found += duplicate_keys(value)
    return found


@pytest.mark.parametrize("edit", ["pasted the page", "added to the function"])
def test_the_owner_keeps_his_own_resources_in_a_pull(tmp_path: Path, edit: str) -> None:
    file, previous = tmp_path / "__main__.py", previous_text(shipped.TEMPLATE / "__main__.py")
    his_code = own_resources.MAIN.partition("-> None:\n")[2]
    owners = own_resources.MAIN
    if edit == "added to the function":
        owners = previous.removesuffix("\n\nmain(declare_your_own)\n") + his_code

    def run(script: str) -> None:
        subprocess.run(["sh", "-ec", script], cwd=tmp_path, check=True)

    run("git init -b mine; git config user.name Owner; git config user.email owner@example.com")
    file.write_text(previous)
    run("git add .; git commit -m previous; git switch -c main")
    file.write_text((shipped.TEMPLATE / "__main__.py").read_text())
    (tmp_path / "CHANGELOG.md").touch()
    run("git add .; git commit -m current; git switch mine")
    file.write_text(owners)
    run("git commit -am mine")

    run(f"git pull --no-rebase --no-edit . main || {{ {KEEP_YOURS}; }}")

    assert file.read_text().endswith(his_code)
    compile(file.read_text(), file, "exec")  # A conflict's markers are no Python.
    run("git merge-base --is-ancestor main HEAD; git diff --exit-code HEAD; test -e CHANGELOG.md")
