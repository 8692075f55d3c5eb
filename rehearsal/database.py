"""The application's database: a real PostgreSQL, and the real programs that save it.

Production's is outside of the cluster. Here it is a server on a socket in the home's folder, and
the jobs that save it run on this machine, each in its container's place.
"""

import os
import re
import subprocess
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Final, Self

from rehearsal.cluster.processes import Supervised
from rehearsal.kubelet.addresses import Container, Kubelets, Program, Start
from rehearsal.tools.binaries import path

NAME: Final = "honeydue"
"""Of the database, and of the user that the application has there."""


def as_postgres(*command: str) -> list[str]:
    """PostgreSQL refuses to run as root. In a namespace of its own root has another number, and may
    still read root's files."""
    if os.geteuid():
        return list(command)
    return ["unshare", "--user", "--map-user=1", "--map-group=1", *command]


class Postgres:
    """Its data stays in `folder`. `programs`: of another PostgreSQL."""

    def __init__(self, folder: Path, programs: Path | None = None) -> None:
        self._folder = folder
        self._data = folder / "data"
        self._path = f"{programs}:{path()}" if programs else path()
        self._process: Supervised | None = None
        self.address = {"PGHOST": str(folder), "PGPORT": "5432", "PGSSLMODE": "disable"}
        """As its clients read it."""

    def __enter__(self) -> Self:
        self._folder.mkdir(parents=True, exist_ok=True)
        first = not (self._data / "PG_VERSION").exists()
        if first:
            self._run("initdb", f"--pgdata={self._data}", "--username=postgres", "--auth=trust")
        own = {"listen_addresses": "", "unix_socket_directories": self._folder, "fsync": "off"}
        options = [f"--{name}={value}" for name, value in own.items()]
        # The server of a killed rehearsal may need a moment to end, and lets no other begin.
        self._process = Supervised(
            "postgres",
            as_postgres("postgres", "-D", str(self._data), *options),
            log=self._folder / "log",
            environment={"PATH": self._path},
        ).start()
        while subprocess.run(
            ["pg_isready", "--quiet"], env={**self.address, "PATH": self._path}, check=False
        ).returncode:
            time.sleep(0.05)
        if first:
            self.admin(f"CREATE ROLE {NAME} LOGIN CREATEDB")
            self.admin(f"CREATE DATABASE {NAME} OWNER {NAME}")
        return self

    def __exit__(self, *_: object) -> None:
        assert self._process  # it was started
        self._process.stop()

    def ask(self, query: str, *, database: str = NAME, user: str = NAME) -> str:
        command = ("psql", "--no-psqlrc", "--quiet", "--tuples-only", "--no-align")
        return self._run(*command, f"--username={user}", f"--dbname={database}", "-c", query)

    def admin(self, query: str) -> None:
        self.ask(query, database="postgres", user="postgres")

    def _run(self, *command: str) -> str:
        return subprocess.run(
            as_postgres(*command),
            env={**self.address, "PATH": self._path},
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True, check=True,
        ).stdout.strip()  # fmt: skip


def programs(server: Postgres, s3: str) -> Mapping[str, Start]:
    """What runs in the place of the images that save the database. `s3`: the bucket's vendor."""

    def start(container: Container, _: Kubelets) -> Program:
        credentials = {**server.address, "PGUSER": NAME, "PATH": path()}
        if repository := container.environment.get("RESTIC_REPOSITORY"):
            credentials["RESTIC_REPOSITORY"] = re.sub("https://[^/]+", s3, repository)
        return Program(
            as_postgres("busybox", *container.command), credentials
        )  # as both images have it

    return {"postgres": start, "restic": start}
