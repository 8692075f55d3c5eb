"""Runs external tools such as `git`. All subprocesses start here, so that none inherits secrets."""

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
    tool: str,
    *arguments: str,
    stdin: str | bytes | None = None,
    folder: Path | None = None,
    variables: Mapping[str, str] | None = None,
    timeout: float | None = None,
) -> subprocess.CompletedProcess[Any]:
    """Run a tool to completion and capture its output, as text unless `stdin` is bytes.

    `variables` are added to the tool's environment. Raises OpsError if the tool is not installed,
    and TimeoutExpired after `timeout` seconds.
    """
    require(tool)
    with waiting_for(tool):
        return subprocess.run(
            [tool, *arguments],
            input=stdin,
            cwd=folder,
            env=environment(tool, **variables or {}),
            timeout=timeout,
            text=not isinstance(stdin, bytes),
            capture_output=True,
            check=False,
        )


@contextmanager
def started(
    tool: str, *arguments: str, variables: Mapping[str, str], **streams: Any
) -> Iterator[subprocess.Popen[bytes]]:
    """Run a tool until the `with` block exits. `streams` sets `stdin`, `stdout` and `stderr`."""
    require(tool)
    command = [tool, *arguments]
    with subprocess.Popen(command, env=environment(tool, **variables), **streams) as process:
        try:
            yield process
        finally:
            process.terminate()


def require(tool: str) -> None:
    """Raise OpsError with installation instructions if the tool is not on the PATH."""
    if not shutil.which(tool):
        raise OpsError(f"`{tool}` is not on the PATH", install(tool))
