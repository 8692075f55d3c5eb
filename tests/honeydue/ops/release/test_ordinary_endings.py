"""The ending of a deploy says what has happened, and claims no more."""

from __future__ import annotations

import errno
import shutil

import pytest

from tests.support.fake_night import Night
from tests.support.fake_production import FakeProduction
from tests.support.fake_program import FakeProgram


@pytest.fixture
def night(prod: FakeProduction, monkeypatch: pytest.MonkeyPatch) -> Night:
    night = Night(prod, monkeypatch)
    prod.edit({"honeydue:release": night.commit()})
    night.pulumi_up()
    return night


@pytest.mark.parametrize("fault", ["a full disk", "a conflict"])
def test_a_deploy_that_cannot_write_the_file_says_what_runs_and_what_to_write(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch, fault: str
) -> None:
    def refuse(*_: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    def happen() -> None:
        if fault == "a full disk":
            monkeypatch.setattr(shutil, "copy", refuse)
        else:
            prod.file.write_text(f"<<<<<<< HEAD\n{prod.file.read_text()}\n=======\n>>>>>>> main\n")

    FakeProgram(prod).meanwhile = happen

    assert prod.run("deploy 0123456 --yes") == 0

    assert "Production runs revision 2 (0123456)" in prod.output
    assert "Pulumi.prod.yaml was not written" in prod.output
    assert " config set --type string --path honeydue:release 0123456" in prod.output


@pytest.mark.parametrize("step", ["build", "backup"])
def test_a_deploy_that_fails_before_its_rollout_says_that_no_service_has_changed(
    night: Night, step: str
) -> None:
    night.faults.step = step
    code, text = night.ops(f"deploy {night.commit()} --yes")
    assert code == 3
    assert "The deploy failed, and has changed no service." in text
    assert "rolled back" not in text
    assert not night.prod.stack.history().unfinished


def test_a_failed_build_that_follows_an_interrupted_rollout_is_rolled_back(night: Night) -> None:
    night.faults.killed_at = "api: canary"
    night.ops(f"deploy {night.commit(api='answers-500')} --yes")
    night.faults.step = "build"
    code, text = night.ops(f"deploy {night.commit()} --yes")
    assert (code, "The deploy failed, and was rolled back." in text) == (3, True)
