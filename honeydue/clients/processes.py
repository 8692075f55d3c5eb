"""Starts another program, such as `git`. No other file does, so none passes on a secret."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from honeydue.clients.tools import environment, install
from honeydue.clients.waiting import waiting_for
from honeydue.errors import OpsError


def run(
    program: str,
    *arguments: str,
    stdin: str | bytes | None = None,
    folder: Path | None = None,
    variables: Mapping[str, str] | None = None,
    timeout: float | None = None,
) -> subprocess.CompletedProcess[Any]:
    """Run it to its end. Its output is text, unless `stdin` is bytes.

    `variables` are for this program only. Raises OpsError when it is not installed, and
    TimeoutExpired after `timeout` seconds.
    """
    require(program)
    with waiting_for(program):
        return subprocess.run(
            [program, *arguments],
            input=stdin,
            cwd=folder,
            env=environment(program, **variables or {}),
            timeout=timeout,
            text=not isinstance(stdin, bytes),
            capture_output=True,
            check=False,
        )


@contextmanager
def started(
    program: str, *arguments: str, variables: Mapping[str, str], **streams: Any
) -> Iterator[subprocess.Popen[bytes]]:
    """Let it run until the block ends. `streams`: `stdin`, `stdout` and `stderr`."""
    require(program)
    command = [program, *arguments]
    with subprocess.Popen(command, env=environment(program, **variables), **streams) as process:
        try:
            yield process
        finally:
            process.terminate()


def require(program: str) -> None:
    """Raise OpsError, with the line that installs it, unless the program is on the PATH."""
    if not shutil.which(program):
        raise OpsError(f"the program `{program}` is not on the PATH", install(program))
