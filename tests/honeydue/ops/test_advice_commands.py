"""Suggested commands work when pasted, and survive being passed through Pulumi."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from honeydue import suggest
from honeydue.errors import OpsError
from honeydue.local import installation
from honeydue.ops.pulumi.failures import UpdateError
from honeydue.ops.pulumi.stack import Stack
from rehearsal.home import REPOSITORY


def test_commands_specify_the_project_directory_when_run_elsewhere(tmp_path: Path) -> None:
    with Stack("prod", tmp_path / "a b").in_advice():
        assert suggest.pulumi("config set x y") == f"pulumi -C '{tmp_path}/a b' config set x y"
        assert installation.update_command().endswith(f"make -C '{tmp_path}/a b' setup")
        assert suggest.git_pull() == f"git -C '{tmp_path}/a b' pull --autostash"
        assert suggest.ops("status") == "ops status"


@pytest.mark.parametrize(
    ("other", "prefix"), [("rehearsal", ""), ("staging", "PULUMI_STACK=prod ")]
)
def test_production_is_named_once_there_is_another_stack(
    tmp_path: Path, other: str, prefix: str
) -> None:
    for name in ("prod", other):
        (tmp_path / f"Pulumi.{name}.yaml").touch()
    with Stack("prod", tmp_path).in_advice():
        assert suggest.ops("rollback") == f"{prefix}ops rollback"


def test_no_message_writes_a_changing_kubectl_command_itself() -> None:
    verbs = "delete|create|rollout|uncordon|cordon|drain|scale|patch|apply|edit|set"
    for package in ("honeydue",):
        for file in (REPOSITORY / package).rglob("*.py"):
            assert not re.findall(rf"(?<!`)kubectl (-n \S+ )?({verbs}) ", file.read_text()), file


def test_commands_specify_any_other_stack_however_it_was_selected() -> None:
    with Stack("staging", Path.cwd()).in_advice():
        assert suggest.kubectl("uncordon a", "") == "kubectl --user honeydue-staging uncordon a"
        assert suggest.ops("status") == "PULUMI_STACK=staging ops status"
        assert suggest.pulumi("up") == "PULUMI_STACK=staging pulumi up"
    assert suggest.pulumi("up") == "pulumi up"


@pytest.mark.parametrize("fix", [[], ["ops rollback", "or rerun the deploy to resume it"]])
def test_an_update_error_recovers_the_programs_fix(fix: list[str]) -> None:
    raised = OpsError("api crashed\n  | panic", *fix)
    error = UpdateError([("", str(raised))])
    assert (error.what, error.fix) == (raised.what, raised.fix)
