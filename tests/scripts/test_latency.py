"""The benchmark's proxy. Only minimum times are asserted, which a busy machine cannot break."""

from __future__ import annotations

import os
import socket
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from scripts import latency

ROUND_TRIP: Final = 0.05


@contextmanager
def connection() -> Iterator[tuple[socket.socket, socket.socket]]:
    """Yield the client's and the server's end of a connection through the proxy."""
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        latency.proxying(listener.getsockname(), ROUND_TRIP) as proxy,
        socket.create_connection(("127.0.0.1", proxy.port), timeout=60) as client,
        listener.accept()[0] as server,
    ):
        yield client, server


def test_the_handshake_and_each_request_cost_a_round_trip() -> None:
    started_at = time.monotonic()
    with connection() as (client, server):
        for round_trips in (2, 3):
            client.sendall(b"?")
            server.sendall(server.recv(1))
            assert client.recv(1) == b"?"
            assert time.monotonic() - started_at >= round_trips * ROUND_TRIP


def test_a_long_response_arrives_unchanged_before_the_connection_closes() -> None:
    response = os.urandom(1_000_000)
    with connection() as (client, server), client.makefile("rb") as received:
        server.sendall(response)
        server.close()
        assert received.read() == response
