"""What an interrupted run prints."""

from __future__ import annotations

import signal
import subprocess
import sys
from select import select

import pytest

from honeydue.release.report.failure import describe_interruption
from tests.support.releases import FIRST, after, edited, started

PROGRAM = """
import select, sys, threading
from types import SimpleNamespace
from honeydue.release.history.history import History
from honeydue.release.report.pulumi_up import install_interruption_warning

history = History.model_validate_json(sys.argv[1])
install_interruption_warning(SimpleNamespace(recorder=SimpleNamespace(history=history)))
try:
    print("started", flush=True)
    # Python would not handle a signal that arrives just before a blocking read.
    while not select.select([sys.stdin], [], [], 0.1)[0]:
        pass
finally:  # Pulumi's own `finally` waits for the threads, and one of those may hang.
    if sys.argv[2] == "hangs":
        while True:
            try:
                threading.Event().wait()
            except KeyboardInterrupt:
                pass
"""


def test_only_a_run_that_has_begun_to_change_services_warns() -> None:
    production = after({})
    plan = production.plan(edited(FIRST, {"release": "bbbbbbb"}))
    assert not describe_interruption(started(plan, {}).history)
    assert not describe_interruption(production.run(plan).history)
    warning = describe_interruption(production.run(plan, "is killed").history)
    assert warning.endswith("may be down or unverified. To return to revision 1: ops rollback 1")


@pytest.mark.parametrize("ending", ["hangs", "exits"])
def test_the_warning_survives_two_sigints_and_a_kill_and_an_exit(ending: str) -> None:
    plan = after({}).plan(edited(FIRST, {"release": "bbbbbbb"}))
    history = after({}).run(plan, "is killed").history
    command = [sys.executable, "-c", PROGRAM, history.model_dump_json(), ending]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True) as program:
        assert program.stdin
        assert program.stdout
        assert program.stderr
        try:
            assert program.stdout.readline() == "started\n"
            if ending == "hangs":
                program.send_signal(signal.SIGINT)
                program.send_signal(signal.SIGINT)
            else:
                program.stdin.close()
            assert select([program.stderr], [], [], 60)[0], "it has printed nothing"
            assert program.stderr.readline().strip() == describe_interruption(history)
        finally:
            program.kill()
        assert "unfinished" not in program.stderr.read()
