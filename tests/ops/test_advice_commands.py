"""Suggested commands work when pasted, and survive being passed through Pulumi."""

from __future__ import annotations

from pathlib import Path

import pytest

from honeydue import suggest
from honeydue.errors import OpsError
from ops.pulumi.failures import UpdateError
from ops.pulumi.stack import Stack


def test_commands_specify_the_project_directory_when_run_elsewhere(tmp_path: Path) -> None:
    with Stack("prod", tmp_path / "a b").in_advice():
        assert suggest.pulumi("config set x y") == f"pulumi -C '{tmp_path}/a b' config set x y"
        assert suggest.make("kubeconfig") == f"make -C '{tmp_path}/a b' kubeconfig"
        assert suggest.git_pull() == f"git -C '{tmp_path}/a b' pull --autostash"
        assert suggest.ops("status") == "ops status"


def test_commands_specify_the_stack_if_the_operator_did() -> None:
    with Stack("staging", Path.cwd(), named=True).in_advice():
        assert suggest.ops("status") == "PULUMI_STACK=staging ops status"
        assert suggest.pulumi("up") == "PULUMI_STACK=staging pulumi up"
    assert suggest.pulumi("up") == "pulumi up"


@pytest.mark.parametrize("fix", ["", "ops rollback\n       or rerun the deploy to resume it"])
def test_an_update_error_recovers_the_programs_fix(fix: str) -> None:
    raised = OpsError("api crashed\n  | panic", fix)
    error = UpdateError([("", str(raised))])
    assert (error.what, error.fix) == (raised.what, raised.fix)
