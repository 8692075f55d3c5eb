"""A pytest plugin that fails a fast test if it tries to leave this machine.

An audit hook blocks this process's sockets. Subprocesses get a proxy that refuses every request,
so one that ignores the proxy variables is not detected. Each attempt is recorded, because our code
tolerates many network errors; pytest-socket would only raise one.
"""

from __future__ import annotations

import errno
import socket
import sys
import threading
from collections.abc import Generator
from ipaddress import ip_address
from socketserver import StreamRequestHandler, ThreadingTCPServer
from typing import Any, Final
from urllib.request import install_opener

import pytest

_LOCAL: Final = "localhost,127.0.0.1,127.0.0.0/8"  # Some clients do not support CIDR ranges.
_attempts: Final[list[str]] = []
_blocking: Final = threading.Event()


class _Refusal(StreamRequestHandler):
    def handle(self) -> None:
        _attempts.append(self.rfile.readline().decode(errors="replace").strip())
        self.wfile.write(b"HTTP/1.0 403 Tests must not use the network\r\n\r\n")


_proxy: Final = ThreadingTCPServer(("127.0.0.1", 0), _Refusal)


def _is_local(host: str) -> bool:
    try:
        address = ip_address(host)
    except ValueError:
        return host == "localhost"
    return address.is_loopback or address.is_unspecified


def _audit(event: str, arguments: tuple[Any, ...]) -> None:
    if event in ("socket.getaddrinfo", "socket.gethostbyname"):
        host = arguments[0]
    elif event in ("socket.connect", "socket.sendto") and arguments[0].family != socket.AF_UNIX:
        host = arguments[1][0]
    else:
        return
    if host and _blocking.is_set() and not _is_local(host):
        _attempts.append(f"{event} {host}")
        raise OSError(errno.ENETUNREACH, "Tests must not use the network")


def pytest_configure() -> None:
    sys.addaudithook(_audit)
    _proxy.daemon_threads = True
    threading.Thread(target=_proxy.serve_forever, daemon=True).start()


def pytest_unconfigure() -> None:
    _proxy.shutdown()
    _proxy.server_close()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    """Block the network for a test and its fixtures. The slow tests install tools and packages."""
    if item.get_closest_marker("gate"):
        return (yield)
    url = f"http://127.0.0.1:{_proxy.server_address[1]}"
    variables = {"http_proxy": url, "https_proxy": url, "all_proxy": "", "no_proxy": _LOCAL}
    with pytest.MonkeyPatch.context() as patch:
        for name, value in variables.items():
            patch.setenv(name, value)
            patch.setenv(name.upper(), value)
        _blocking.set()
        try:
            return (yield)
        finally:
            _blocking.clear()
            install_opener(None)  # urllib would keep the proxy for a slow test that follows.


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown() -> Generator[None, None, None]:
    yield
    if attempts := sorted(set(_attempts)):
        _attempts.clear()
        pytest.fail(
            f"this test tried to leave this machine: {', '.join(attempts)}\n"
            "  fix: use a fake, such as the fixture `vendors`. To install missing tools: make test",
            pytrace=False,
        )
