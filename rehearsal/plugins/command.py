"""The fake `command` provider, which runs local commands during a deployment.

A changed trigger replaces the resource, and any other change reruns `create` in place. As in the
official provider (version 1.2.1), each line of output becomes the resource's status, an error has
the command and all of its output, and Ctrl-C kills only the shell. The provider then waits until
the shell's children have closed their output.
"""

# ruff: noqa: ARG002 - all resources share the same method signatures

import json
import re
import secrets
import subprocess
from concurrent.futures import ThreadPoolExecutor, wait
from typing import IO, Any, ClassVar, Final

from rehearsal.plugins.provider import Properties, Provider, ProviderError, Resource, Step

LONGEST_LINE: Final = 64 * 1024
LONGEST_SLEEP: Final = 3
"""The longest time, in seconds, that the fake provider lets a `sleep` command run.

The Pulumi program sleeps 30 s while changes propagate through Cloudflare. In a rehearsal, the fake
Cloudflare proxy sees them within 0.3 s, and Traefik within 2 s.
"""


class Command(Resource):
    def create(self, api: Any, step: Step) -> tuple[str, Properties]:
        name = step.urn.rpartition("::")[2]
        return f"{name}{secrets.token_hex(4)}", _run(step.new["create"], step.new, step)

    def update(self, api: Any, step: Step) -> Properties:
        return _run(step.new["create"], step.new, step)

    def delete(self, api: Any, step: Step) -> None:
        if step.outputs.get("delete"):
            _run(step.outputs["delete"], step.outputs, step)


def _run(command: str, inputs: Properties, step: Step) -> Properties:
    if sleep := re.fullmatch(r"sleep (\d+)", command):
        command = f"sleep {min(int(sleep[1]), LONGEST_SLEEP)}"
    lines: list[str] = []

    def read(stream: IO[str] | None) -> str:
        own = []
        for line in stream or ():
            own.append(line)
            lines.append(line)
            if len(line.encode()) <= LONGEST_LINE:
                step.show_status(line.removesuffix("\n"))
        return "".join(own).removesuffix("\n")

    process = subprocess.Popen(
        ["/bin/sh", "-c", command],
        env={**step.environment(), **inputs.get("environment", {})},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
    with process, ThreadPoolExecutor() as pool:
        stdout, stderr = pool.submit(read, process.stdout), pool.submit(read, process.stderr)
        while wait([stdout, stderr], timeout=0.5).not_done:
            if step.cancelled():
                process.kill()
    if any(len(line.encode()) > LONGEST_LINE for line in lines):
        raise ProviderError("the official provider would hang at a line of over 64 KB")
    if code := process.returncode:
        status = f"exit status {code}" if code > 0 else "signal: killed"
        raise ProviderError(f"{status}: running {json.dumps(command)}:\n{''.join(lines)}")
    return {"stdout": stdout.result(), "stderr": stderr.result()}


class CommandProvider(Provider):
    resources: ClassVar = {
        "Command": Command(
            changes={"create", "delete", "environment"},
            replaces={"triggers"},
            outputs={"stdout", "stderr"},
        )
    }
