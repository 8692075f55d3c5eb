"""What plain `pulumi up` prints when Pulumi ends the program."""

from __future__ import annotations

import subprocess
import sys

INTERRUPTED_TWICE = """
import signal
from types import SimpleNamespace
from honeydue.release.run.failure import warning_if_abandoned
from honeydue.errors import UnreachableError
from tests.support.releases import FIRST, after, edited

class Cluster:
    def all(self, kind):
        signal.raise_signal(signal.SIGINT)
        raise UnreachableError("no response")

plan = after({}).plan(edited(FIRST, {"release": "bbbbbbb", "verifySeconds": 60}))
with warning_if_abandoned(SimpleNamespace(is_from_ops=False, plan=plan), Cluster()):
    raise SystemExit
"""


def test_the_warning_of_a_canary_survives_the_second_sigint() -> None:
    command = [sys.executable, "-c", INTERRUPTED_TWICE]
    errors = subprocess.run(command, capture_output=True, text=True, check=False).stderr
    assert "may still be serving users. To remove it: ops rollback 1" in errors
