"""Test progress output with and without a terminal."""

from __future__ import annotations

import os
import subprocess
import sys
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace
from typing import Final

import pytest

from honeydue.clients.kubernetes.log_lines import remove_colors
from honeydue.ops import terminal
from honeydue.ops.terminal import aligned

WAIT: Final = """
import time
from honeydue.ops import terminal

terminal.QUIET_SECONDS = 0
terminal.SPINNER_SECONDS = 0
with terminal.waiting("Pulumi makes its preview") as describe:
    time.sleep(0.5)
    describe("api: 1 of 2 ready [bold]")
    terminal.say("| [/red] :smile: of a pod")
print(terminal.table(["a", "b"], [["[red]long", "x"]]))
"""
POD: Final = "| [/red] :smile: of a pod"
TABLE: Final = ["a          b", "[red]long  x"]


def test_without_a_terminal_a_wait_is_one_plain_line() -> None:
    output = subprocess.check_output([sys.executable, "-c", WAIT], text=True)
    assert output.splitlines() == ["Pulumi makes its preview …", POD, *TABLE]


def test_the_time_keeps_counting_from_a_deploy_to_its_rollback(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    now = datetime.now(UTC)
    monkeypatch.setattr(terminal, "datetime", SimpleNamespace(now=lambda _: now))
    terminal.reset_clock()
    terminal.clock_of_the_change().say_once("api is rolled out")
    now += timedelta(seconds=75)
    terminal.clock_of_the_change().say_once("api is rolled out")
    terminal.reset_clock()
    terminal.clock_of_the_change().say_once("another command")
    times = [line.split()[0] for line in capsys.readouterr().out.splitlines()]
    assert times == ["0:00", "1:15", "0:00"]


def test_a_table_is_not_cut_in_the_log_of_a_workflow(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TERM", "dumb")
    monkeypatch.setenv("FORCE_COLOR", "1")
    assert aligned([("a", "x" * 200), ("b", "y")]) == [f"a  {'x' * 200}", "b  y"]


def on_a_terminal(program: str) -> str:
    ours, theirs = os.openpty()
    shell = os.environ | {"TERM": "xterm", "COLUMNS": "100"}
    output = b""
    with subprocess.Popen([sys.executable, "-c", program], stdout=theirs, env=shell):
        os.close(theirs)
        with suppress(OSError):  # Linux signals EOF this way.
            while more := os.read(ours, 4096):
                output += more
    os.close(ours)
    return remove_colors(output.decode())


def test_a_terminal_shows_the_wait_with_a_bar_and_takes_no_text_for_markup() -> None:
    output = on_a_terminal(WAIT)
    for shown in ("Pulumi makes its preview", "━", "api: 1 of 2 ready [bold]", POD, *TABLE):
        assert shown in output


LONG_WARNING: Final = "from honeydue.ops import terminal; terminal.warn(' '.join(['word'] * 30))"


def test_a_terminal_gets_wrapped_lines_and_a_log_whole_ones() -> None:
    assert [len(row) for row in on_a_terminal(LONG_WARNING).splitlines()] == [98, 68]
    assert subprocess.check_output([sys.executable, "-c", LONG_WARNING]).count(b"\n") == 1
