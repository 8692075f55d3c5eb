"""Test the shared client's connections, with real sockets."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from honeydue.clients.kubernetes import client
from honeydue.clients.kubernetes.cluster import shared_client
from honeydue.k3s.kubeconfig import kubeconfig
from rehearsal.cluster.certificates import self_signed


class Manager(ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.is_silent = False
        self.client_ports: list[int] = []
        """The source port of each request, which identifies its connection."""


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: Manager

    def do_GET(self) -> None:
        self.server.client_ports.append(self.client_address[1])
        if not self.server.is_silent:
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")


@contextmanager
def serving(manager: Manager) -> Iterator[Manager]:
    threading.Thread(target=manager.serve_forever, args=(0.01,)).start()
    with manager:
        try:
            yield manager
        finally:
            manager.shutdown()


def test_a_connection_outlives_a_pause_and_a_silent_manager_is_tried_only_once(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(client, "TIMEOUT", 2)
    certificate, key = (pem.decode() for pem in self_signed("admin", ca=True))
    servers = {"honeydue-1": "127.0.0.1", "honeydue-2": "127.0.0.1"}
    text = kubeconfig(
        servers=servers, server_ca=certificate, user="admin", certificate=certificate, key=key
    )
    with serving(Manager()) as first, serving(Manager()) as second:
        for manager in (first, second):
            url = f"http://127.0.0.1:{manager.server_port}"
            text = text.replace("https://127.0.0.1:6443", url, 1)
        shared_client(text).request("GET", "/version")
        monotonic = time.monotonic
        monkeypatch.setattr(time, "monotonic", lambda: monotonic() + 30)
        first.is_silent = True
        for _ in range(3):
            shared_client(text).request("GET", "/version")
    assert first.client_ports == [first.client_ports[0]] * 2
    assert second.client_ports == [second.client_ports[0]] * 3
