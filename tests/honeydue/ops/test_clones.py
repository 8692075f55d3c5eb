"""Tests what happens between clones: who has made a revision, and conflicts."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest

from honeydue.release.history.origin import Origin
from tests.support.fake_production import FakeProduction
from tests.support.fake_program import FakeProgram


def git(folder: Path, arguments: str) -> str:
    command = f"git -c user.name=a -c user.email=a@localhost {arguments}"
    return subprocess.check_output(command.split(), cwd=folder, text=True).strip()


@pytest.mark.parametrize("is_same_machine", [True, False])
def test_undoing_an_edit_is_dangerous_only_on_another_machine_whatever_its_name(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, is_same_machine: bool
) -> None:
    program = FakeProgram(prod)
    program.up({"environment.COLOR": "red"})
    program.up({"environment.COLOR": "blue"})
    if is_same_machine:
        monkeypatch.setattr("socket.gethostname", lambda: "in-a-hotel.local")
    else:
        monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "another"))
    program.edit({"environment.COLOR": "red"})
    assert prod.ops("deploy --settings-only --dry-run") == 0
    assert ("DANGER" in prod.output) != is_same_machine


@pytest.mark.parametrize(
    ("command", "running"), [("status", "bbbbbbb"), ("rollback --yes", "aaaaaaa")]
)
def test_the_advice_for_conflict_markers_writes_the_running_release(
    prod: FakeProduction, command: str, running: str
) -> None:
    program = FakeProgram(prod)
    program.up({"release": "bbbbbbb"})
    program.edit({"release": "ccccccc"})
    for step in ("init -q", f"add {prod.file.name}", "commit -qm main"):
        git(prod.folder, step)
    git(prod.folder, "update-ref refs/remotes/origin/main HEAD")
    prod.file.write_text("config:\n<<<<<<< upstream\n  a: 1\n=======\n  a: 2\n>>>>>>> stash\n")

    assert prod.ops("rollback --dry-run") == 0
    assert "has conflict markers" in prod.output
    prod.ops(command)
    ((checkout, rollback),) = re.findall(r"git (-C .*)\n.*\n +ops (.*)", prod.output)
    git(prod.folder, checkout)
    assert prod.ops(f"{rollback} --yes") == 0
    assert program.running() == running
    assert program.is_in_sync()


def test_a_revision_records_the_code_but_a_commit_alone_makes_none(prod: FakeProduction) -> None:
    (prod.folder / ".gitignore").write_text("machine/\n.registry/\n")
    for step in ("init -q", "add .", "commit -qm first"):
        git(prod.folder, step)
    prod.edit({"honeydue:release": "bbbbbbb"})
    FakeProgram(prod).up({})
    (prod.folder / "ports.py").touch()
    FakeProgram(prod).up({"release": "ccccccc"})
    head = git(prod.folder, "rev-parse HEAD")
    recorded = [(run.repository, run.uncommitted) for run in prod.stack.history().revisions[1:]]
    assert recorded == [(head, False), (head, True)]

    git(prod.folder, "commit --allow-empty -qm second")
    assert not FakeProgram(prod).plan_of_the_file().adds_a_revision


def test_ci_records_who_started_the_run_even_without_git(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv("GITHUB_ACTIONS", "true")
    monkeypatch.setenv("GITHUB_ACTOR", "anna")
    monkeypatch.delenv("GITHUB_TRIGGERING_ACTOR", raising=False)
    origin = Origin.of(tmp_path)
    assert (origin.user, origin.repository, origin.uncommitted) == ("anna@CI", "", None)
