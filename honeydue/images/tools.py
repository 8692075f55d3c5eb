"""Runs the tools of a build, and reports their failures.

git, docker and trivy run as subprocesses and receive credentials through environment variables, so
no secret appears on a command line or on disk.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Final

from honeydue.errors import FIX, OpsError
from honeydue.local import processes

VULNERABLE: Final = 3  # trivy's exit code when it finds something; 1 means that it could not scan


class BuildError(Exception):
    """A failed build. The message has the tool's last output lines, the cause and the fix."""

    def __init__(self, cause: str, fix: str, output: str = "", *, tool: str = "") -> None:
        lines = [line for line in output.splitlines() if line.strip()][-40:]
        super().__init__("\n".join([*lines, f"error: {cause}{FIX}{fix}"]))
        self.output = output
        self.tool = tool
        """The tool that failed. Empty once the cause has been identified."""

    @property
    def last_error(self) -> str:
        """The output from buildx's last `ERROR:` line onward, or all of it if there is none."""
        return "".join(f"\n{self.output}".rpartition("\nERROR: ")[1:]).strip()


def run(*command: str, **secret: str) -> str:
    """Run a command and return its stdout. Raises BuildError.

    `secret` holds extra environment variables, whose values are masked in errors.
    """
    return run_binary(command, secret).decode(errors="replace")


def run_binary(
    command: Sequence[str], secret: Mapping[str, str] | None = None, stdin: bytes = b""
) -> bytes:
    """Run a command, and return stdout as bytes. Values of `secret` are masked in errors."""
    try:
        done = processes.run(*command, stdin=stdin, variables=secret)
    except OpsError as error:
        raise BuildError(error.what, error.fix) from None
    if done.returncode == 0:
        return bytes(done.stdout)
    output = masked((done.stdout + done.stderr).decode(errors="replace"), secret or {})
    if command[0] == "trivy" and done.returncode == VULNERABLE:
        raise BuildError(
            f"{command[-1]} has critical vulnerabilities, and will not be deployed",
            "update the vulnerable packages listed above; or add the vulnerabilities, with an "
            "expiry date, to honeydue/trivyignore.yaml",
            output,
        )
    what = " ".join(command[:3])
    raise BuildError(f"{what} failed", "see the output above", output, tool=command[0])


def masked(output: str, secret: Mapping[str, str]) -> str:
    """Return the output with the secrets masked.

    Each line of a secret is masked separately, because docker prefixes lines with a timestamp.
    Each long word is also masked, because a build step may print only part of a secret, such as the
    token in an .npmrc file. Very short lines, such as `}`, reveal nothing and are kept.
    """
    values = "\n".join(secret.values())
    parts = {*re.findall(r"\S.{2,}\S", values), *re.findall(r"[\w+/-]{16,}", values)}
    for part in sorted(parts, key=len, reverse=True):
        output = output.replace(part, "[secret]")
    return output
