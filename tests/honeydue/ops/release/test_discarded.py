"""Test that a rollback asks before it drops an undeployed secret or stop from the stack file."""

from __future__ import annotations

from typing import Any, Final

import pytest

from honeydue.errors import OpsError
from tests.support.fake_production import FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.fake_pulumi import secure

LOSES: Final = "DANGER: the stack file will lose its new value of"


@pytest.fixture
def program(prod: FakeProduction) -> FakeProgram:
    program = FakeProgram(prod)
    program.up({"release": "bbbbbbb"})
    return program


@pytest.mark.parametrize("options", ["", "--allow-danger"])
@pytest.mark.parametrize(
    ("path", "new"), [("secrets.SECRET_KEY", secure("a-rotated-one")), ("stopped", True)]
)
def test_an_edit_that_arrives_during_the_prompt_is_a_danger(
    prod: FakeProduction, program: FakeProgram, path: str, new: Any, options: str
) -> None:
    code = prod.ops(f"rollback {options}", typed=["y"], meanwhile=lambda: program.edit({path: new}))

    assert (code, program.running()) == (1, "bbbbbbb")
    assert f"{LOSES} {path}" in prod.output
    prod.refuses("rollback --yes", f"{LOSES} {path}")
    assert prod.ops("rollback --yes --allow-danger") == 0


@pytest.mark.parametrize("change", ["a variable", "a conflict", "a deletion"])
def test_no_other_change_of_the_file_stops_a_rollback(
    prod: FakeProduction, program: FakeProgram, change: str
) -> None:
    def pull() -> None:
        if change == "a variable":
            program.edit({"environment.COLOR": "red"})
        elif change == "a conflict":
            prod.file.write_text(f"<<<<<<< HEAD\n{prod.file.read_text()}\n=======\n>>>>>>> main\n")
        else:
            prod.file.unlink()

    assert prod.ops("rollback", typed=["y"], meanwhile=pull) == 0


def test_a_stop_whose_deploy_has_failed_is_rolled_back_without_that_danger(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.ends["bbbbbbb"] = "fails"
    with pytest.raises(OpsError):
        program.up({"stopped": True})
    prod.ops("rollback --dry-run")
    assert "roll back to" in prod.output
    assert LOSES not in prod.output
