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
    """Provide Gitea, BuildKit and the base image. Tests may only add images."""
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
    """Reserve a port for the life of this process by binding it without listening.

    A server must set SO_REUSEADDR to listen on it, as Go's and Python's servers do.
    """
    held = socket.socket()
    held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    held.bind(("127.0.0.1", 0))
    port = int(held.getsockname()[1])
    held.detach()
    return port
