"""The pods' network, as far as Traefik needs one: a SOCKS5 server (RFC 1928).

HTTP_PROXY leads each Traefik to it, and it leads on to where a pod's process really listens. So
Traefik names the pods' own addresses, and how it chooses one, keeps connections and tries again is
its own doing; and nothing is sent to an address that is not of this machine.
"""

import contextlib
import json
import socket
import struct
import threading
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer
from typing import Final

from rehearsal.kubelet.addresses import Known, Kubelets
from rehearsal.kubelet.network import splice

CONNECTED: Final = b"\x05\x00\x00\x01" + bytes(6)


class Pods(ThreadingTCPServer):
    """Begins at once, on a free port of 127.0.0.1. `node`: the private address of its Traefik."""

    daemon_threads = True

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
    """From Traefik to one pod."""

    protocol_version = "HTTP/1.1"
    server: Pods
    pod: Known

    def handle(self) -> None:
        with contextlib.suppress(OSError):
            address, port = self._asked()
            pod = self.server.kubelets.pods.get(address)
            if pod and pod.answers:
                self.pod = pod
                self.wfile.write(CONNECTED)
                super().handle()
            elif process := self.server.kubelets.connect(self.server.node, address, port):
                self._lead_to(process)
            # Else it is hung up, and Traefik says 502 at once. In production it waits 30 s for a
            # node without power, and says 504.

    def _lead_to(self, process: socket.socket) -> None:
        with process:
            self.wfile.write(CONNECTED)
            splice(self.connection, process)

    def _asked(self) -> tuple[str, int]:
        self.rfile.read(self.rfile.read(2)[1])  # the ways to log in
        self.wfile.write(b"\x05\x00")  # none is needed
        address, port = struct.unpack("!4x4sH", self.rfile.read(10))  # to an IPv4 address
        return socket.inet_ntoa(address), port

    def answer(self) -> None:
        """In place of a pod that is only pretended."""
        self.rfile.read(int(self.headers.get("Content-Length") or 0))
        description = {"pretended": True, "pod": self.pod.name, "image": self.pod.image}
        body = json.dumps(description).encode() + b"\n"
        self.send_response(200 if self.path in ("/", "/api/health/") else self.pod.answers)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body if self.command != "HEAD" else b"")

    do_GET = do_HEAD = do_POST = do_PUT = do_PATCH = do_DELETE = do_OPTIONS = answer  # noqa: N815 - the library's

    def log_message(self, *_: object) -> None:
        """Traefik's own log has each request."""
