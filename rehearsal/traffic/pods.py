"""Simulates the pod network for Traefik with a SOCKS5 server (RFC 1928).

Traefik connects through HTTP_PROXY, and the server forwards to the pod's local process. Traefik
therefore uses pod IPs with its own load balancing, keep-alive and retries, and no traffic leaves
this machine. With IMAGES=1, Traefik dials real containers directly instead.

Each API server has such a server too, for the requests that it proxies to a pod.
"""

import contextlib
import json
import socket
import struct
import threading
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer
from typing import Final

from rehearsal.kubelet.addresses import Kubelets, PodEndpoint
from rehearsal.kubelet.failures import FAILS_LOGGED_IN, HANGS, LACKS_ASSETS
from rehearsal.kubelet.network import splice

CONNECTED: Final = b"\x05\x00\x00\x01" + bytes(6)
LOGIN_PATH: Final = "/api/me"
LOGIN: Final = "Token rehearsal-token"  # as in rehearsal/app/api/main.go
STATIC: Final = "/_next/static"
_PAGE: Final = '<script src="{}" defer></script><link rel="stylesheet" href="{}"><pre>{}</pre>'
"""The page of a simulated admin. As in rehearsal/app/admin, its files are named after the build."""


class Pods(ThreadingTCPServer):
    """A SOCKS5 server through which a process reaches pods. It starts on a free port.

    With the private IP of a `node`, it also reaches real containers, over that node's network.
    """

    daemon_threads = True
    request_queue_size = 128  # With the default of 5, a burst exceeds Traefik's dial timeout.

    def __init__(self, kubelets: Kubelets, node: str = "") -> None:
        super().__init__(("127.0.0.1", 0), _Connection)
        self.kubelets = kubelets
        self.node = node
        self.url = f"socks5://127.0.0.1:{self.server_address[1]}"
        threading.Thread(target=self.serve_forever, name="pods", daemon=True).start()

    def stop(self) -> None:
        self.shutdown()
        self.server_close()


class _Connection(BaseHTTPRequestHandler):
    """A connection from Traefik to one pod."""

    protocol_version = "HTTP/1.1"
    server: Pods
    pod: PodEndpoint

    def handle(self) -> None:
        with contextlib.suppress(OSError):
            address, port = self._read_destination()
            pod = self.server.kubelets.pods.get(address)
            if pod and pod.fake_status:
                self.pod = pod
                self.wfile.write(CONNECTED)
                super().handle()
            elif process := self.server.kubelets.at(address, port):
                self._forward_to(socket.create_connection(process))
            elif network := self.server.kubelets.router.nodes.get(self.server.node):
                self._forward_to(network.connect(address, port))
            # Otherwise close the connection, which Traefik takes for a refusal.

    def _forward_to(self, process: socket.socket) -> None:
        with process:
            self.wfile.write(CONNECTED)
            splice(self.connection, process)

    def _read_destination(self) -> tuple[str, int]:
        self.rfile.read(self.rfile.read(2)[1])  # authentication methods
        self.wfile.write(b"\x05\x00")  # none is needed
        address, port = struct.unpack("!4x4sH", self.rfile.read(10))  # to an IPv4 address
        return socket.inet_ntoa(address), port

    def _status(self) -> int:
        path, login = self.path.partition("?")[0], self.headers.get("Authorization")
        if path in ("/", "/api/health/"):
            return 200
        if path == LOGIN_PATH and login != LOGIN:
            return 401
        if self.pod.fake_status == FAILS_LOGGED_IN:
            return 500 if login else 200
        return 200 if self.pod.fake_status == LACKS_ASSETS else self.pod.fake_status

    def respond(self) -> None:
        """Respond for a simulated pod: as the sample's site, or with its name and image as JSON."""
        self.rfile.read(int(self.headers.get("Content-Length") or 0))
        status, path = self._status(), self.path.partition("?")[0]
        if status == HANGS:
            self.rfile.read()  # until Traefik gives up
            return
        description = {"simulated": True, "pod": self.pod.name, "image": self.pod.image}
        content_type, body = "application/json", json.dumps(description)
        build = self.pod.image.removeprefix("sha256:")[:16]
        files = (f"{STATIC}/{build}.js", f"{STATIC}/{build}.css")
        if self.pod.has_pages and path == "/":
            content_type, body = "text/html", _PAGE.format(*files, body)
        elif self.pod.has_pages and path.startswith(STATIC):
            has_the_file = path in files and self.pod.fake_status != LACKS_ASSETS
            status = 200 if has_the_file else 404
        self._send(status, content_type, body.encode() + b"\n")

    def _send(self, status: int, content_type: str, body: bytes) -> None:
        self.send_response(status)
        if status == 302:
            self.send_header("Location", "/")
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body if self.command != "HEAD" else b"")

    do_GET = do_HEAD = do_POST = do_PUT = do_PATCH = do_DELETE = do_OPTIONS = respond  # noqa: N815 - the library's

    def log_message(self, *_: object) -> None:
        """Log nothing, because Traefik already logs each request."""
