"""Adds network latency between some of this machine's processes and a rehearsal's API servers.

iptables redirects the connections of one Unix group to a proxy that delays them. A command that
runs in that group needs no other configuration, and its children inherit the group. The cluster's
own connections are unaffected. `tc netem` would need no proxy, but not every kernel has it.
"""

from __future__ import annotations

import socket
import subprocess
import time
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from queue import SimpleQueue
from socketserver import BaseRequestHandler, ThreadingTCPServer
from threading import Thread
from typing import Final

GROUP: Final = 64120
"""The ID of the group whose connections are delayed. It needs no entry in /etc/group."""

Address = tuple[str, int]


@contextmanager
def added(servers: Iterable[Address], round_trip: float) -> Iterator[None]:
    """Delay the connections from GROUP to these servers by `round_trip` seconds. Requires root."""
    with ExitStack() as stack:
        proxies = [stack.enter_context(proxying(server, round_trip)) for server in servers]
        for proxy in proxies:
            stack.enter_context(_redirecting_to(proxy))
        yield
        assert any(proxy.was_used for proxy in proxies), "no connection was delayed"


@contextmanager
def _redirecting_to(proxy: Proxy) -> Iterator[None]:
    host, port = proxy.target
    rule = (
        f"OUTPUT --table nat --protocol tcp --destination {host} --dport {port} "
        f"--match owner --gid-owner {GROUP} --jump REDIRECT --to-ports {proxy.port}"
    ).split()
    subprocess.run(["iptables", "--insert", *rule], check=True)
    try:
        yield
    finally:
        subprocess.run(["iptables", "--delete", *rule], check=True)


@contextmanager
def proxying(target: Address, round_trip: float) -> Iterator[Proxy]:
    with Proxy(target, round_trip) as proxy:
        Thread(target=proxy.serve_forever, daemon=True).start()
        try:
            yield proxy
        finally:
            proxy.shutdown()


class Proxy(ThreadingTCPServer):
    """A TCP proxy that adds latency, but does not limit bandwidth."""

    daemon_threads = True
    request_queue_size = socket.SOMAXCONN  # An overflow would cost a client a whole second.

    def __init__(self, target: Address, round_trip: float) -> None:
        super().__init__(("127.0.0.1", 0), _Connection)
        self.port = self.server_address[1]
        self.target = target
        self.round_trip = round_trip
        self.was_used = False


class _Connection(BaseRequestHandler):
    server: Proxy

    def handle(self) -> None:
        self.server.was_used = True
        time.sleep(self.server.round_trip)  # for the TCP handshake, which loopback made instant
        one_way = self.server.round_trip / 2
        with socket.create_connection(self.server.target) as target:
            responses = Thread(target=_forward, args=(target, self.request, one_way), daemon=True)
            responses.start()
            _forward(self.request, target, one_way)
            responses.join()


def _forward(source: socket.socket, target: socket.socket, delay: float) -> None:
    """Send each chunk, and finally the EOF, `delay` seconds after it has arrived.

    Another thread receives the chunks, so that their delays overlap instead of adding up.
    """
    in_flight: SimpleQueue[tuple[float, bytes]] = SimpleQueue()

    def receive() -> None:
        with suppress(OSError):
            while received := source.recv(65536):
                in_flight.put((time.monotonic() + delay, received))
        in_flight.put((time.monotonic() + delay, b""))

    Thread(target=receive, daemon=True).start()
    with suppress(OSError):
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while True:
            due, chunk = in_flight.get()
            time.sleep(max(0, due - time.monotonic()))
            if not chunk:
                target.shutdown(socket.SHUT_WR)
                return
            target.sendall(chunk)
