"""Runs another program, such as `git`, to its end."""

from __future__ import annotations

import shutil
import subprocess
from typing import Any

from honeydue.clients.tools import environment, install
from honeydue.errors import OpsError


def run(
    program: str, *arguments: str, content: bytes | None = None, **secret: str
) -> subprocess.CompletedProcess[Any]:
    """`content`: standard input; then the output is bytes, too. `secret`: an environment variable
    for this program only."""
    command, variables = [program, *arguments], environment(program, **secret)
    piped: Any = {"input": content, "text": content is None, "capture_output": True}
    require(program)
    return subprocess.run(command, env=variables, check=False, **piped)


def require(program: str) -> None:
    """Raises OpsError, with the line that installs it, unless the program is on the PATH."""
    if not shutil.which(program):
        raise OpsError(f"the program `{program}` is not on the PATH", install(program))
