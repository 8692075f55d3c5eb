"""The serving process: its address stays, there is one of it, and `down` ends it. No Kubernetes."""

from __future__ import annotations

import os
import signal
import socket
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from rehearsal import serve, standins
from rehearsal.environment import environment
from rehearsal.home import Home, RehearsalError
from rehearsal.tools import cache, programs


@pytest.fixture
def home(tmp_path: Path) -> Iterator[Home]:
    cache.make(programs.S3)
    home = Home(tmp_path / "home")
    yield home
    serve.down(home)


def test_reset_forgets_all_of_the_rehearsal_but_its_address_and_what_is_not_its_own(
    home: Home,
) -> None:
    serve.ensure_serving(home)
    (home.root / "mine").write_text("kept")
    led = serve.place(home)
    serve.reset(home)
    assert [file.name for file in home.root.iterdir()] == ["mine"]
    assert serve.place(home) == led
    (home.root / "mine").unlink()
    serve.reset(home)
    assert not home.root.exists()


def test_a_rehearsal_of_an_older_version_is_reset_on_request(home: Home) -> None:
    serve.write(home, {"place": {"hcloud": 1234, "block": 77}})
    with pytest.raises(
        RehearsalError, match=r"older version of this repository.*\n  fix: make reset"
    ):
        environment(home)
    serve.reset(home)
    serve.refuse_older(home)


def test_a_place_with_a_listener_of_another_rehearsal_is_not_taken(home: Home) -> None:
    wanted = serve.place(home)
    home.serve_file.unlink()
    with socket.create_server((f"127.{wanted.block}.0.1", 0)):
        found = serve.place(home)
        home.serve_file.unlink()
        with socket.create_server(("127.0.0.1", found.plugins + 1)):
            assert serve.place(home).hcloud not in (wanted.hcloud, found.hcloud)


def test_serving_begins_once_and_down_ends_it(home: Home) -> None:
    assert serve.serving(home) is None
    first = serve.ensure_serving(home)
    assert serve.ensure_serving(home) == first
    with pytest.raises(RehearsalError, match=rf"served already, by process {first}\n  fix: "):
        standins.serve(home)
    assert serve.down(home)
    assert serve.serving(home) is None
    assert not serve.down(home)


def test_a_killed_serving_process_leaves_nothing_and_is_followed_by_another(home: Home) -> None:
    first, at = serve.ensure_serving(home), serve.place(home)
    host, _, port = at.s3.partition(":")
    while not listens(host, int(port)):
        time.sleep(0.01)
    os.kill(first, signal.SIGKILL)
    limit = time.monotonic() + 5
    while serve.serving(home) or listens(host, int(port)):
        assert time.monotonic() < limit
    assert serve.ensure_serving(home) != first
    assert serve.place(home) == at


def listens(host: str, port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((host, port)) == 0


def test_a_taken_port_is_named_with_the_fix(home: Home) -> None:
    port = serve.place(home).hcloud
    with (
        socket.create_server(("127.0.0.1", port)),
        pytest.raises(RehearsalError, match=rf"^port {port} on 127.0.0.1, .*taken\n  fix: end"),
    ):
        serve.ensure_serving(home)
