"""What `ops deploy` shows of a running build, and records of a failed one."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest
from pulumi.automation.events import DiagnosticEvent, EngineEvent

from honeydue.ops.release.apply import progress_in
from honeydue.production.images import build
from rehearsal.home import REPOSITORY
from tests.support.fake_production import FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.texts import rows


def shown(line: str) -> str:
    status = DiagnosticEvent(line, "never", "info", urn="Command::release", ephemeral=True)
    return progress_in(EngineEvent(0, 0, diagnostic_event=status))


def test_a_build_reports_that_it_waits_for_another(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    script = "from honeydue.production.images.build import build_lock\nwith build_lock(): pass"
    with build.build_lock():
        second = subprocess.Popen(
            [sys.executable, "-c", script],
            cwd=REPOSITORY,
            env={**os.environ, "TMPDIR": str(tmp_path)},
            stderr=subprocess.PIPE,
            text=True,
        )
        assert second.stderr
        waiting = second.stderr.readline()
    assert "starting" in shown(second.communicate()[1])
    assert "waiting for another build" in shown(waiting)
    assert shown('{"images": {}}') == ""


def test_a_failed_build_shows_only_its_error(prod: FakeProduction) -> None:
    program = FakeProgram(prod)
    output = "build: api: pushing the image\nerror: it fails\n  | error: x\n  fix: commit a fix\n"
    program.build_errors["bbbbbbb"] = f'exit status 1: running "python":\n{output}'

    assert prod.ops("deploy bbbbbbb --yes") == 3

    below = prod.output.partition("error: it fails\n  | error: x\n")[2]
    assert 0 < rows(below) <= 9, "the compiler's last ten lines stay on a screen of 24 rows"
    assert 'running "python' not in prod.output
    assert not program.history.unfinished


def test_a_failed_build_leaves_nothing_unfinished(prod: FakeProduction) -> None:
    program = FakeProgram(prod)
    program.build_errors["bbbbbbb"] = 'exit status 1: running "python":\nerror: it does not compile'
    assert prod.ops("deploy bbbbbbb --yes") != 0
    assert [found["about"] for found in prod.findings() if found["symptom"] == "unfinished"] == []
