"""`ops database switch` saves a copy of Redis before it empties it."""

from __future__ import annotations

import re
import shlex
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from rehearsal.cluster.processes import Supervised
from rehearsal.tools import binaries, cache
from tests.support.fake_production import FakeProduction
from tests.support.fake_switch import SWITCH, Damaged


@pytest.fixture
def damaged(prod: FakeProduction) -> Damaged:
    return Damaged(prod)


def copies(prod: FakeProduction) -> list[Path]:
    return sorted(prod.folder.rglob("*.rdb"))


@pytest.mark.parametrize("ending", [SWITCH, "database switch --force-end --allow-danger --yes"])
@pytest.mark.parametrize("killed_at", [("rename", 1), ("mark", 2), ("mark", 3)])
def test_a_resumed_switch_keeps_and_names_the_one_copy(
    prod: FakeProduction, damaged: Damaged, killed_at: tuple[str, int], ending: str
) -> None:
    damaged.kill_at(*killed_at)
    assert prod.ops(ending) == 0
    (copy,) = copies(prod)
    assert (copy.read_text(), copy.stat().st_mode & 0o777) == ("REDIS with tasks\n", 0o600)
    assert f"--dbfilename {copy.name}" in prod.output


@pytest.mark.parametrize("failure", ["echo REDIS; exit 1", "echo NOAUTH"])
def test_redis_is_not_emptied_without_a_complete_copy(
    prod: FakeProduction, damaged: Damaged, failure: str
) -> None:
    damaged.install_redis(rdb=failure)
    assert prod.ops(SWITCH) == 4
    assert ("flush" in damaged.events, copies(prod)) == (False, [])
    assert "--keep-redis" in prod.output


@contextmanager
def serving(socket: Path, command: str) -> Iterator[str]:
    """Run this redis-server on a socket, and yield the redis-cli that connects to it."""
    words = [*shlex.split(command), "--port", "0", "--unixsocket", str(socket)]
    log = socket.with_suffix(".log")
    server = Supervised("redis", words, log=log, environment={"PATH": binaries.path()}).start()
    try:
        server.wait_until(lambda: log.exists() and "Ready to accept" in log.read_text())
        yield f"env PATH={binaries.path()} redis-cli -s {socket}"
    finally:
        server.stop()


@pytest.mark.gate
@pytest.mark.usefixtures("damaged")
def test_the_printed_command_opens_the_copy_of_a_real_redis(
    prod: FakeProduction, tmp_path_factory: pytest.TempPathFactory
) -> None:
    def output(command: str) -> str:
        return subprocess.check_output(shlex.split(command), text=True).strip()

    cache.make(binaries.SERVERS)
    folder = tmp_path_factory.mktemp("redis")
    live = f"redis-server --dir {folder} --save '' --repl-diskless-sync-delay 0"
    with serving(folder / "live", live) as cli:
        output(f"{cli} RPUSH tasks remind")
        prod.install_tool("kubectl", f'until [ $1 = redis-cli ]; do shift; done; shift; {cli} "$@"')
        assert prod.ops(SWITCH) == 0
        assert output(f"{cli} DBSIZE") == "0"
    with serving(folder / "copy", re.findall("redis-server .*", prod.output)[0]) as cli:
        assert output(f"{cli} LRANGE tasks 0 -1") == "remind"
