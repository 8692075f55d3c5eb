"""Another program, such as `git`, to its end."""

from __future__ import annotations

import json
import shutil
import subprocess
import tempfile
from base64 import b64decode
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from honeydue.clients.kubernetes import Kubernetes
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


def kubectl(cluster: Kubernetes, *words: str, typed: bytes) -> subprocess.CompletedProcess[bytes]:
    """Runs kubectl, for `exec`."""
    with started_kubectl(cluster, *words, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        output, errors = process.communicate(typed)
    return subprocess.CompletedProcess(words, process.returncode, output, errors)


def require(program: str) -> None:
    """Raises OpsError, with the line that installs it, unless the program is on the PATH."""
    if not shutil.which(program):
        raise OpsError(f"the program `{program}` is not on the PATH", install(program))


@contextmanager
def started_kubectl(
    cluster: Kubernetes, *words: str, **streams: Any
) -> Iterator[subprocess.Popen[bytes]]:
    """It ends with the block. The key is passed in an environment variable, because a killed
    command would leave a file behind."""
    require("kubectl")
    (user,), version = cluster.config["users"], {"apiVersion": "client.authentication.k8s.io/v1"}
    pair = {
        f"client{part.title()}Data": b64decode(user["user"][f"client-{part}-data"]).decode()
        for part in ("certificate", "key")
    }
    credential = json.dumps({**version, "kind": "ExecCredential", "status": pair})
    plugin = {**version, "interactiveMode": "Never", "command": "printenv", "args": ["LOGIN"]}
    with tempfile.NamedTemporaryFile("w") as file:
        json.dump({**cluster.config, "users": [{**user, "user": {"exec": plugin}}]}, file)
        file.flush()
        command = ["kubectl", f"--kubeconfig={file.name}", f"--cluster={cluster.answering}", *words]
        variables = environment("kubectl", LOGIN=credential)
        with subprocess.Popen(command, env=variables, stderr=subprocess.PIPE, **streams) as process:
            try:
                yield process
            finally:
                process.terminate()
