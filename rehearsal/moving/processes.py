"""Runs the sample application's containers as local processes, to rehearse the move.

Both the old, manually installed cluster and the new, Pulumi-managed cluster use these processes.
"""

from __future__ import annotations

import re
import socket
from functools import partial
from pathlib import Path
from typing import Final

from rehearsal.cluster.datacenter import LocalDatacenter
from rehearsal.home import EXAMPLE
from rehearsal.kubelet.addresses import Container, Kubelets, Program
from rehearsal.redis import RedisPods
from rehearsal.serve import DATABASE_PORT
from rehearsal.tools.go import GoProgram

PORTS: Final = {"api": 8000, "admin": 3000, "worker": 6060}
BINARIES: Final = {
    name: GoProgram(name, EXAMPLE, f"./{name}", ldflags="-X main.api=https://api.honeydue.test")
    for name in PORTS
}
SECOND_WORKER: Final = "a second worker has started"
_WORKER: Final = f"""
exec >> "$0" 9> "$0.lock"
flock --nonblock 9 || echo "{SECOND_WORKER}"
exec "$1"
"""


class SampleApplication:
    """The workers append their output to `log`, and SECOND_WORKER if another one is running."""

    def __init__(self, log: Path, redis: RedisPods, database: str) -> None:
        self._log, self._redis, self._database = log, redis, database

    def install(self, datacenter: LocalDatacenter) -> None:
        """Make the application's pods that start from now on run real processes."""
        for name in PORTS:
            datacenter.programs[f"honeydue-{name}"] = partial(self._program, name)

    def _program(self, name: str, container: Container, kubelets: Kubelets) -> Program:
        """Return the local process to run in place of a container of the service `name`."""

        def local_redis(address: re.Match[str]) -> str:
            return self._redis.way(kubelets, f"{address[1]}.{container.namespace}")

        if container.arguments:  # a migration, or a scheduled job
            return Program(["echo", "ran", *container.arguments])
        port = _free_port()
        variables = {
            variable: re.sub(r"([\w.-]+):6379", local_redis, value)
            for variable, value in container.environment.items()
        }
        variables |= {"HOST": "127.0.0.1", "PORT": str(port), "HEALTH_ADDRESS": f"127.0.0.1:{port}"}
        if variables.get("DB_HOST", "").endswith(".honeydue.test"):
            variables["DB_HOST"] = self._database
        if variables.get("DB_PORT") == "5432":
            variables["DB_PORT"] = str(DATABASE_PORT)
        command = [str(BINARIES[name].path)]
        if name == "worker":
            command = ["sh", "-c", _WORKER, str(self._log), *command]
        return Program(command, variables, {PORTS[name]: ("127.0.0.1", port)})


def _free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as free:
        return int(free.getsockname()[1])
