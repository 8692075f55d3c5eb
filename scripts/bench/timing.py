"""Measures one command, and formats the measurements."""

from __future__ import annotations

import os
import shlex
import subprocess
import time
from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import Final

from honeydue.local import threads
from tests.support.operator import Operator

SAMPLE_SECONDS: Final = 1.0


@dataclass(frozen=True)
class Run:
    """The measurements of one command. `started_at` is a Unix time."""

    started_at: float
    seconds: float
    cpu_seconds: float
    """Of the command, and of the descendants that it has waited for."""
    peak_bytes: int
    lines: list[tuple[float, str]]
    """Each line of its output, with the seconds after which it was printed."""
    old_version_seconds: float = 0
    """For how long users still got responses from the version that it has replaced."""
    succeeded: Sequence[bool] = ()
    """For each request of a user while it ran."""


def timed(operator: Operator, *command: str) -> Run:
    """Run a command, which must succeed."""
    environment = operator.rehearsal_environment() | {"PYTHONUNBUFFERED": "1"}
    peak_bytes, started_at, cpu_before = 0, time.time(), cpu_of_children()
    with subprocess.Popen(
        command, cwd=operator.checkout, env=environment, text=True,
        stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
    ) as process:  # fmt: skip
        output = process.stdout or ()
        reading = threads.start(lambda: [(time.time() - started_at, line) for line in output])
        while process.returncode is None:
            peak_bytes = max(peak_bytes, resident_bytes(process.pid))
            with suppress(subprocess.TimeoutExpired):
                process.wait(SAMPLE_SECONDS)
        seconds, lines = time.time() - started_at, reading.result()
    text = "".join(line for _, line in lines)
    assert process.returncode == 0, f"{shlex.join(command)} failed:\n{text}"
    return Run(started_at, seconds, cpu_of_children() - cpu_before, peak_bytes, lines)


def cpu_of_children() -> float:
    times = os.times()
    return times.children_user + times.children_system


def resident_bytes(root: int) -> int:
    """Return the resident memory of the process with this ID and of its descendants."""
    pages: dict[int, int] = {}
    children: dict[int, list[int]] = defaultdict(list)
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # The process has exited.
            fields = (process / "stat").read_bytes().rpartition(b")")[2].split()
            pid, parent = int(process.name), int(fields[1])  # see proc_pid_stat(5)
            children[parent].append(pid)
            pages[pid] = int(fields[21])

    def tree_pages(top: int) -> int:
        return pages.get(top, 0) + sum(tree_pages(child) for child in children[top])

    return tree_pages(root) * os.sysconf("SC_PAGE_SIZE")


def figure(values: list[float], unit: str, digits: int = 0) -> str:
    """Format the median and the range, as in `92 s (87 to 101)`."""
    middle, low, high = (
        f"{value:,.{digits}f}" for value in (median(values), min(values), max(values))
    )
    return f"{middle}{unit} ({low} to {high})" if len(values) > 1 else f"{middle}{unit}"
