"""An owner's `git pull` merges this version's stack file into his own, without a conflict.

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
from tests.support import shipped

OWN_MIDDLEWARE = "      middlewares: [{ path: /staff, rateLimit: { average: 5 } }]\n"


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
    if not versions.has_the_previous_version():
        pytest.skip("this clone is shallow; run `git fetch --unshallow`")
    command = ["git", "show", f"{versions.PREVIOUS_VERSION}:Pulumi.prod.yaml"]
    previous = subprocess.check_output(command, cwd=REPOSITORY, text=True)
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
