"""A real Redis on this machine."""

from __future__ import annotations

import shutil
import socket
import subprocess
import time
from pathlib import Path
from typing import Self

from rehearsal.tools import binaries, cache
from rehearsal.tools.system import dying_with_parent

PASSWORD = "p@ss 100%"


class LocalRedis:
    """A Redis server whose directory has a `redis-cli` that connects to it."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.port = str(free.getsockname()[1])

    def __enter__(self) -> Self:
        cache.make(binaries.SERVERS)
        self.folder.mkdir(exist_ok=True)
        client = self.folder / "redis-cli"
        client.write_text(f'#!/bin/sh\nexec {shutil.which("redis-cli")} -p {self.port} "$@"\n')
        client.chmod(0o755)
        options = ["--port", self.port, "--bind", "127.0.0.1", "--requirepass", PASSWORD]
        command = dying_with_parent(["redis-server", *options])
        self._process = subprocess.Popen(command, cwd=self.folder, stdout=subprocess.DEVNULL)
        while self.execute("PING") != "PONG":
            assert self._process.poll() is None, "Redis has exited; its port may have been taken"
            time.sleep(0.05)
        return self

    def __exit__(self, *_: object) -> None:
        self._process.kill()
        self._process.wait()

    def execute(self, *words: str) -> str:
        command = [str(self.folder / "redis-cli"), "-a", PASSWORD, *words]
        return subprocess.run(command, capture_output=True, text=True, check=False).stdout.strip()
