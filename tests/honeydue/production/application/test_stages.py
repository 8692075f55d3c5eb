"""`Stages` on the real Pulumi engine, with two Stashes for resources."""

from __future__ import annotations

import json
import os
import runpy
import shutil
import signal
import subprocess
import time
from pathlib import Path

import pytest

from honeydue.errors import OpsError
from honeydue.ops.pulumi import engine
from honeydue.release.preflight.prepare import RunRequest
from tests.support.minimal_stack import Production, environment

pytestmark = pytest.mark.gate

PROGRAM = """
import os, pathlib, time
import pulumi
from honeydue.clients.pulumi.internals import hide_abandoned_program, value_of
from honeydue.errors import OpsError
from honeydue.production.stages import Stage, Stages
from honeydue.release.run.progress import make_progress_reporter

mode = os.environ["MODE"]

def roll_out(stages, name):
    (stash,) = stages.apply(Stage.WORKLOAD, name)
    stages.wait(value_of(stash.urn))

def steps(stages):
    if mode != "skips a":
        roll_out(stages, "a")
    pathlib.Path(os.environ["MARK"]).write_text(mode)
    while mode == "hangs":
        make_progress_reporter()("waiting")
        time.sleep(0.1)
    if mode == "fails":
        raise OpsError("the migration failed")
    if mode != "skips b":
        roll_out(stages, "b")

def apply(*_):
    hide_abandoned_program()
    with Stages() as stages:
        a = pulumi.Stash("a", input=mode, opts=stages.hold(Stage.WORKLOAD, "a"))
        pulumi.Stash("b", input=a.input, opts=stages.hold(Stage.WORKLOAD, "b"))
        if mode == "invalid":
            for name in "abcdef":  # Hooks start a gRPC server, which the error stops.
                pulumi.ResourceHook(name, print)
            raise OpsError("a declaration is invalid")
        if not pulumi.runtime.is_dry_run():
            stages.start(lambda: steps(stages))

if __name__ == "__main__":
    apply()
"""
UP = ("pulumi", "up", "--yes", "--skip-preview")


def shell(folder: Path, programs: Path) -> dict[str, str]:
    own = {"MODE": "old", "MARK": str(folder / "mark"), "PULUMI_STACK": "test"}
    return environment(folder, programs) | own


@pytest.fixture(scope="module")
def deployed(programs: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Provide the folder of a deployed stack, which each test copies."""
    folder = Production(tmp_path_factory.mktemp("deployed")).folder
    (folder / "__main__.py").write_text(PROGRAM)
    for command in (("pulumi", "stack", "init", "test"), UP):
        subprocess.run(command, cwd=folder, env=os.environ | shell(folder, programs), check=True)
    return folder


@pytest.fixture
def stack(
    deployed: Path, programs: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Production:
    production = Production(tmp_path)
    shutil.copytree(deployed, tmp_path, dirs_exist_ok=True)
    for name, value in shell(tmp_path, programs).items():
        monkeypatch.setenv(name, value)
    monkeypatch.chdir(tmp_path)
    return production


def values(stack: Production) -> dict[str, str]:
    state = json.loads(stack.state.read_text())["checkpoint"]["latest"]
    assert not state.get("pending_operations")
    stashes = [entry for entry in state["resources"] if entry["type"].endswith("Stash")]
    return {entry["urn"][-1]: entry["inputs"]["input"] for entry in stashes}


def test_neither_a_preview_nor_a_target_is_held_back(
    stack: Production, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("MODE", "fails")
    assert "2 to update" in subprocess.check_output(["pulumi", "preview"], text=True)
    monkeypatch.setenv("MODE", "new")
    subprocess.run([*UP, "--target", "**::a"], check=True)
    assert values(stack) == {"a": "new", "b": "old"}


@pytest.mark.parametrize("options", [[], ["--continue-on-error", "--parallel=1"]])
def test_a_failed_step_keeps_the_later_stages(
    stack: Production, monkeypatch: pytest.MonkeyPatch, options: list[str]
) -> None:
    monkeypatch.setenv("MODE", "fails")
    done = subprocess.run([*UP, *options], capture_output=True, text=True, check=False)
    assert done.returncode
    assert done.stdout.partition("Diagnostics:")[2].count("the migration failed") == 1
    assert "Traceback" not in done.stdout + done.stderr
    assert values(stack) == {"a": "fails", "b": "old"}


def test_ops_can_run_the_program_again_after_a_failure(
    stack: Production, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(engine, "prepare", lambda _: None)  # This stack has no settings to plan.
    monkeypatch.setattr(
        "honeydue.program.apply", lambda *_: runpy.run_path("__main__.py")["apply"]()
    )
    monkeypatch.setenv("MODE", "fails")
    with pytest.raises(OpsError, match="the migration failed"):
        stack.stack.engine.up(RunRequest(), message="deploy")
    monkeypatch.setenv("MODE", "new")
    stack.stack.engine.up(RunRequest(), message="rollback")
    assert set(values(stack).values()) == {"new"}


def test_ctrl_c_stops_the_steps(stack: Production, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MODE", "hangs")
    with subprocess.Popen(UP, start_new_session=True, stdout=subprocess.PIPE, text=True) as up:
        while Path("mark").read_text() != "hangs" and up.poll() is None:
            time.sleep(0.2)
        os.killpg(up.pid, signal.SIGINT)
        assert "Traceback" not in up.communicate(timeout=60)[0]
    assert values(stack) == {"a": "hangs", "b": "old"}


def test_a_mistake_in_the_program_is_an_error_and_not_a_hang(
    stack: Production, monkeypatch: pytest.MonkeyPatch
) -> None:
    for mode, error, first in (
        ("invalid", "a declaration is invalid", "old"),
        ("skips a", "no step that applies Stage.WORKLOAD a", "old"),
        ("skips b", "no step that applies Stage.WORKLOAD b", "skips b"),
    ):
        monkeypatch.setenv("MODE", mode)
        done = subprocess.run(UP, capture_output=True, text=True, check=False, timeout=120)
        assert done.returncode
        assert error in done.stdout
        assert "code -11" not in done.stdout
        assert values(stack) == {"a": first, "b": "old"}
