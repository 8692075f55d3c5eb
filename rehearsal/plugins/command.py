"""The fake `command` provider, which runs local commands during a deployment.

A changed trigger replaces the resource, and any other change reruns `create` in place. Errors show
the end of stderr but never the command, which may contain a secret.
"""

# ruff: noqa: ARG002 - all resources share the same method signatures

import os
import re
import secrets
import signal
import subprocess
from typing import Any, ClassVar, Final

from rehearsal.plugins.provider import Properties, Provider, ProviderError, Resource, Step

LAST_LINES: Final = 10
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
    process = subprocess.Popen(
        ["/bin/sh", "-c", command],
        env={**step.environment(), **inputs.get("environment", {})},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,  # so that its children can be stopped with it
    )
    output = None
    while output is None:
        try:
            output = process.communicate(timeout=0.5)
        except subprocess.TimeoutExpired:
            if step.cancelled():
                os.killpg(process.pid, signal.SIGTERM)
    stdout, stderr = (text.rstrip("\n") for text in output)
    if step.cancelled():
        raise ProviderError("the command was cancelled")
    if process.returncode:
        last = "\n".join(stderr.splitlines()[-LAST_LINES:])
        raise ProviderError(f"the command ended with exit code {process.returncode}:\n{last}")
    return {"stdout": stdout, "stderr": stderr}


class CommandProvider(Provider):
    resources: ClassVar = {
        "Command": Command(
            changes={"create", "delete", "environment"},
            replaces={"triggers"},
            outputs={"stdout", "stderr"},
        )
    }
