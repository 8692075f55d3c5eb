"""Another program, such as `git`, to its end."""

from __future__ import annotations

import subprocess
from typing import Any

from honeydue.errors import OpsError
from honeydue.programs import environment, install


def run(
    program: str, *arguments: str, content: bytes | None = None, **secret: str
) -> subprocess.CompletedProcess[Any]:
    """`content`: standard input; then the output is bytes, too. `secret`: an environment variable
    for this program only."""
    command, variables = [program, *arguments], environment(program, **secret)
    piped: Any = {"input": content, "text": content is None, "capture_output": True}
    try:
        return subprocess.run(command, env=variables, check=False, **piped)
    except FileNotFoundError:
        raise OpsError(f"the program `{program}` is not on the PATH", install(program)) from None
