"""Runs the tools of a build, and reports their failures.

git, docker and trivy run as subprocesses and receive credentials through environment variables, so
no secret appears on a command line or on disk.
"""

import sys
from collections.abc import Sequence
from itertools import takewhile
from typing import Final

from honeydue.advice import Part
from honeydue.clients.kubernetes.log_lines import sanitize
from honeydue.errors import OpsError
from honeydue.local import processes

PROGRESS: Final = "build: "  # the prefix of the lines that `ops` shows while the build runs
ERROR: Final = "error: "  # the prefix of a BuildError, which ends the output
LINES: Final = 25
WIDTH: Final = 300
"""The longest line that is printed. Pulumi's command provider hangs at one of over 64 KB."""


class BuildError(OpsError):
    """A failed build. The message has the cause, the tool's last output lines and the fix."""

    def __init__(self, cause: str, fix: Part, output: str = "", *, tool: str = "") -> None:
        lines = [line for line in output.splitlines() if line.strip()][-LINES:]
        super().__init__("\n  ".join([cause, *(f"| {shorten_line(line)}" for line in lines)]), fix)
        self.output = output
        self.tool = tool
        """The tool that failed. Empty once the cause has been identified."""

    @property
    def last_error(self) -> str:
        """The output from buildx's last `ERROR:` line onward, or all of it if there is none."""
        return "".join(f"\n{self.output}".rpartition("\nERROR: ")[1:]).strip()


def shorten_line(line: str, width: int = WIDTH) -> str:
    """Return a line of a tool's output, sanitized and shortened to about `width` characters.

    It does not mask secrets, so the caller must do that first. A long line loses its middle,
    because Go programs such as Docker put the cause of an error last.
    """
    if len(line) <= width:
        return sanitize(line)
    half = width // 2
    return f"{sanitize(line[:half])} … {sanitize(line[-half:])}"


def report(line: str) -> None:
    """Print a line of progress, which Pulumi shows as the status of the build."""
    print(PROGRESS + shorten_line(line, 150), file=sys.stderr, flush=True)


def run(*command: str) -> str:
    """Return a command's stdout. Raises BuildError, or OpsError if the tool is not installed."""
    return run_binary(command).decode(errors="replace")


def run_binary(command: Sequence[str], stdin: bytes = b"") -> bytes:
    """Return a command's stdout as bytes. Raises the same errors as `run`."""
    done = processes.run(*command, stdin=stdin)
    if done.returncode:
        raise build_tool_error(command, (done.stdout + done.stderr).decode(errors="replace"))
    return bytes(done.stdout)


def build_tool_error(command: Sequence[str], output: str) -> BuildError:
    what = " ".join(takewhile(lambda word: not word.startswith("-"), command[:3]))
    return BuildError(f"{what} failed", "see the output above", output, tool=command[0])
