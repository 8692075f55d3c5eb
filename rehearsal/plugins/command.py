"""The `command` plugin: programs that run on this machine while production is made.

A changed trigger makes a new command, any other change runs `create` again in place. An error shows
the last lines of stderr, never the command, which may hold a secret.
"""

# ruff: noqa: ARG002 - every resource is asked the same, and few need it all

import os
import re
import secrets
import signal
import subprocess
from typing import Any, ClassVar, Final

from rehearsal.plugins.provider import Properties, Provider, ProviderError, Resource, Step

LAST_LINES: Final = 10
LONGEST_SLEEP: Final = 3
"""Seconds. The program sleeps for half a minute until all of Cloudflare's machines know a change.
Here there is one, which looks every 0.3 s, and a Traefik that looks every two."""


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
        start_new_session=True,  # so that everything it started can be ended with it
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
