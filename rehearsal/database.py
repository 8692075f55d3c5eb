"""Runs a real PostgreSQL server and the real backup tools for the application.

Production's database is outside the cluster. Here it listens on a socket in the rehearsal
directory, and backup jobs run as local processes instead of containers.
"""

import os
import re
import subprocess
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Final, Self

from rehearsal.cluster.certificates import Pair
from rehearsal.cluster.processes import Supervised
from rehearsal.home import RehearsalError
from rehearsal.kubelet.addresses import Container, Kubelets, Program, Start
from rehearsal.serve import DATABASE_PORT
from rehearsal.tools.binaries import path

NAME: Final = "honeydue"
"""The name of the application's database and of its database user."""
NOBODY: Final = 65534
START_SECONDS: Final = 60


def as_postgres(*command: str) -> list[str]:
    """Wrap a command so that it does not run as root, which PostgreSQL forbids.

    If the caller is root, the command runs as `nobody` and keeps CAP_DAC_OVERRIDE, so that it can
    still open root's files. This also works in an unprivileged container.
    """
    if os.geteuid():
        return list(command)
    user = [f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups", "--pdeathsig=keep"]
    files = ["--inh-caps=+dac_override", "--ambient-caps=+dac_override"]
    # Without this bit, access(2) ignores the capability.
    return ["setpriv", *user, *files, "--securebits=+no_setuid_fixup", "--", *command]


class Postgres:
    """A PostgreSQL server with its data in `folder`. `programs` overrides the binary directory.

    It listens on a Unix socket. Pass `tls=(address, certificate)` to also accept TLS connections.
    """

    def __init__(
        self, folder: Path, programs: Path | None = None, tls: tuple[str, Pair] | None = None
    ) -> None:
        self._tls = tls
        self._folder = folder
        self._data = folder / "data"
        self._path = f"{programs}:{path()}" if programs else path()
        self._process: Supervised | None = None
        self.address = {"PGHOST": str(folder), "PGPORT": str(DATABASE_PORT), "PGSSLMODE": "disable"}
        """The connection settings, as libpq environment variables."""

    def __enter__(self) -> Self:
        self._folder.mkdir(parents=True, exist_ok=True)
        first = not (self._data / "PG_VERSION").exists()
        if first:
            self._run("initdb", f"--pgdata={self._data}", "--username=postgres", "--auth=trust")
        own = {"listen_addresses": "", "unix_socket_directories": self._folder, "fsync": "off"}
        own["port"] = DATABASE_PORT
        if self._tls:
            address, pair = self._tls
            own.update(listen_addresses=address, ssl="on")
            own.update(ssl_cert_file=pair.crt, ssl_key_file=pair.key)
            rules = f"local all all trust\nhostssl all {NAME} all trust\n"
            (self._data / "pg_hba.conf").write_text(rules)
        options = [f"--{name}={value}" for name, value in own.items()]
        # A killed rehearsal's server may still be exiting, and blocks a new one until it has.
        self._process = Supervised(
            "postgres",
            as_postgres("postgres", "-D", str(self._data), *options),
            log=self._folder / "log",
            environment={"PATH": self._path},
        ).start()
        self._wait_until_ready(self._process)
        if first:
            self.admin(f"CREATE ROLE {NAME} LOGIN CREATEDB")
            self.create_database(NAME)
        return self

    def create_database(self, name: str) -> None:
        """Create an empty database owned by the application's role, unless it exists."""
        if name not in self.query("SELECT datname FROM pg_database", database="postgres").split():
            self.admin(f"CREATE DATABASE {name} OWNER {NAME}")

    def create_sample_table(self) -> None:
        """Give the application's database a table, because an empty one gets no backup."""
        self.create_database(NAME)
        self.query("CREATE TABLE IF NOT EXISTS sample AS SELECT 'Clean the gutters' AS task")

    def _wait_until_ready(self, process: Supervised) -> None:
        limit = time.monotonic() + START_SECONDS
        variables = {**self.address, "PATH": self._path}
        while subprocess.run(["pg_isready", "--quiet"], env=variables, check=False).returncode:
            if time.monotonic() > limit:
                process.stop()
                raise RehearsalError(
                    f"PostgreSQL failed to start: {process.reason()}\n"
                    f"  fix: see {self._folder / 'log'}. If it says the socket path is too long,"
                    " set HONEYDUE_REHEARSAL_HOME to a shorter path"
                )
            time.sleep(0.05)

    def __exit__(self, *_: object) -> None:
        assert self._process
        self._process.stop()

    def query(self, query: str, *, database: str = NAME, user: str = NAME) -> str:
        command = ("psql", "--no-psqlrc", "--quiet", "--tuples-only", "--no-align")
        return self._run(*command, f"--username={user}", f"--dbname={database}", "-c", query)

    def admin(self, query: str) -> None:
        self.query(query, database="postgres", user="postgres")

    def _run(self, *command: str) -> str:
        return subprocess.run(
            as_postgres(*command),
            env={**self.address, "PATH": self._path},
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True, check=True,
        ).stdout.strip()  # fmt: skip


def programs(server: Postgres, s3: str) -> Mapping[str, Start]:
    """Return functions that run the backup Jobs' containers as local processes, by image name.

    The processes connect to the local PostgreSQL `server` and to the object store at the URL `s3`.
    """

    def start(container: Container, _: Kubelets) -> Program:
        credentials = {**server.address, "PGUSER": NAME, "PATH": path()}
        if container.environment.get("SERVER"):  # One server handles all host names.
            credentials["SERVER"] = "{PGHOST}:{PGPORT}".format_map(server.address)
        if repository := container.environment.get("RESTIC_REPOSITORY"):
            credentials["RESTIC_REPOSITORY"] = re.sub("https://[^/]+", s3, repository)
        # Both images use busybox.
        return Program(as_postgres("busybox", *container.command), credentials)

    return {"postgres": start, "restic": start}
