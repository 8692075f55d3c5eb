"""Test tests/support/offline.py by running pytest on tests that ignore network errors."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Final

from rehearsal.home import REPOSITORY

TESTS: Final = """
import contextlib, os, socket, subprocess, urllib.request
import pytest

@pytest.fixture(scope="session")
def lookup():
    with contextlib.suppress(OSError):
        socket.getaddrinfo("vendor.invalid", 443)

def test_fixture(lookup):
    pass

def test_address():
    with contextlib.suppress(OSError), socket.socket(type=socket.SOCK_DGRAM) as udp:
        udp.connect(("192.0.2.1", 53))  # This sends no packet.

def test_request():
    with contextlib.suppress(OSError):
        urllib.request.urlopen("https://vendor.invalid")

def test_subprocess():
    subprocess.run(["curl", "https://vendor.invalid"])

def test_loopback():
    with socket.create_server(("127.0.0.1", 0)) as server:
        socket.create_connection(server.getsockname()).close()

@pytest.mark.gate
def test_slow():
    assert os.environ["https_proxy"] == "http://127.0.0.1:9"
    test_address()
"""


def test_a_fast_test_fails_if_it_tries_to_leave_this_machine(tmp_path: Path) -> None:
    (tmp_path / "test_it.py").write_text(TESTS)
    variables = {"PYTHONPATH": str(REPOSITORY), "https_proxy": "http://127.0.0.1:9"}
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "--disable-plugin-autoload", "-ptests.support.offline"],
        cwd=tmp_path, env=os.environ | variables, capture_output=True, text=True, check=False,
    )  # fmt: skip
    failed = re.findall(r"(?m)^(?:ERROR|FAILED) test_it.py::test_(\w+)", done.stdout)
    assert failed == ["fixture", "address", "request", "subprocess"], done.stdout + done.stderr
