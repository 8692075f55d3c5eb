"""One real registry and builder for all tests of a run, started when the first test asks for it."""

from __future__ import annotations

import shutil
import socket
from collections.abc import Iterator

import pytest

from rehearsal.home import Home
from rehearsal.registry.service import Forge, why_not
from rehearsal.tools import binaries, cache


@pytest.fixture(scope="session")
def forge_home(tmp_path_factory: pytest.TempPathFactory) -> Home:
    return Home(tmp_path_factory.mktemp("forge"))


@pytest.fixture(scope="session")
def forge(forge_home: Home) -> Iterator[Forge]:
    """Ready: Gitea, BuildKit, the base image. Leave it as you found it, but for new images."""
    if reason := why_not():
        pytest.skip(reason)
    cache.make(binaries.SERVERS, *binaries.IMAGES)
    running = Forge(forge_home, free_port())
    try:
        running.start()
        assert running.build_args
        yield running
    finally:
        running.stop()
        shutil.rmtree(forge_home.registry)


def free_port() -> int:
    """One that nobody else is given while this process lives: it stays bound, without listening.
    Who listens on it says SO_REUSEADDR too, as Go's, Python's and everybody's servers do."""
    held = socket.socket()
    held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    held.bind(("127.0.0.1", 0))
    port = int(held.getsockname()[1])
    held.detach()
    return port
