"""A Linux network namespace for one node's containers.

Its addresses cannot conflict with the host's, and the kernel removes it once it is unused.
"""

import contextlib
import ctypes
import os
import socket
import subprocess
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from socketserver import BaseRequestHandler, ThreadingTCPServer
from typing import Final, TypeVar

from rehearsal.cluster.clients import Unreachable
from rehearsal.registry.buildkit import path

Result = TypeVar("Result")
_LIBC: Final = ctypes.CDLL(None, use_errno=True)
_CLONE_NEWNET: Final = 0x40000000


class NetworkNamespace:
    """A new network namespace with only a loopback interface. Requires root."""

    def __init__(self) -> None:
        def make() -> int:
            _check(_LIBC.unshare(_CLONE_NEWNET))
            subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
            return os.open("/proc/thread-self/ns/net", os.O_RDONLY)

        self._file = _in_new_thread(make)
        self._shared: set[tuple[str, int]] = set()
        self._forwarders = contextlib.ExitStack()

    @property
    def path(self) -> str:
        """The namespace's path, for `nsenter`."""
        return f"/proc/{os.getpid()}/fd/{self._file}"

    def inside(self, work: Callable[[], Result]) -> Result:
        """Call `work` inside this network namespace and return its result.

        Sockets that `work` creates remain in the namespace afterwards.
        """

        def go() -> Result:
            _check(_LIBC.setns(self._file, _CLONE_NEWNET))
            return work()

        return _in_new_thread(go)

    def run(self, script: str) -> None:
        """Run a shell script in this network namespace. Raises CalledProcessError if it fails."""
        command = ["nsenter", f"--net={self.path}", "sh", "-ec", script]
        subprocess.run(command, env={"PATH": path()}, capture_output=True, check=True)

    def connect(self, address: str, port: int) -> socket.socket:
        return self.inside(lambda: socket.create_connection((address, port)))

    def share(self, address: tuple[str, int]) -> None:
        """Make a listener on this machine's loopback reachable at the same address in here."""
        if address not in self._shared:
            self._shared.add(address)
            connect = partial(socket.create_connection, address)
            self._forwarders.enter_context(forwarding(address, connect, self))

    def close(self) -> None:
        self._forwarders.close()
        os.close(self._file)


def _in_new_thread(work: Callable[[], Result]) -> Result:
    """Call `work` in a temporary thread, because network namespaces are per thread."""
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(work).result()


def _check(result: int) -> None:
    if result:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))


@contextlib.contextmanager
def forwarding(
    address: tuple[str, int],
    connect: Callable[[], socket.socket],
    network: NetworkNamespace | None = None,
) -> Iterator[int]:
    """Run a TCP proxy on `address`, and yield the port that it listens on.

    Each incoming connection is forwarded to a new socket from `connect`. If `network` is given, the
    proxy listens inside that network namespace.
    """

    class Connection(BaseRequestHandler):
        def handle(self) -> None:
            with contextlib.suppress(OSError, Unreachable), connect() as target:
                splice(self.request, target)

    listen = partial(ThreadingTCPServer, address, Connection)
    with network.inside(listen) if network else listen() as server:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()


def splice(first: socket.socket, other: socket.socket) -> None:
    """Copy data in both directions until both sockets reach EOF."""
    back = threading.Thread(target=_pass, args=(other, first), daemon=True)
    back.start()
    _pass(first, other)
    back.join()


def _pass(source: socket.socket, target: socket.socket) -> None:
    """Copy all data from `source` to `target`, then forward the EOF."""
    with contextlib.suppress(OSError):
        while data := source.recv(1 << 16):
            target.sendall(data)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_WR)
