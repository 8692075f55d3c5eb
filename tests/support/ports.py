"""Ports for the servers that tests start."""

from __future__ import annotations

import socket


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
