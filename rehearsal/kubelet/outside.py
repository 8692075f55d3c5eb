"""What a real container finds outside of its node: a name server, and the database."""

import contextlib
import socket
import subprocess
import threading
from socketserver import BaseRequestHandler, BaseServer, ThreadingTCPServer, UDPServer
from typing import Final

from rehearsal.home import Home
from rehearsal.kubelet.network import NetworkNamespace
from rehearsal.traffic.pods import splice

ADDRESS: Final = "10.43.0.10"  # the cluster's DNS. It exists in the node's own network alone
DATABASE: Final = b"\x02db\x08honeydue\x04test\x00"  # db.honeydue.test, as DNS writes it


class Outside:
    """Begins at once."""

    def __init__(self, network: NetworkNamespace, home: Home) -> None:
        class Database(BaseRequestHandler):
            def handle(self) -> None:
                with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX) as server:
                    server.connect(str(home.root / "database" / ".s.PGSQL.5432"))
                    splice(self.request, server)

        def listen() -> list[BaseServer]:
            subprocess.run(["ip", "address", "add", ADDRESS, "dev", "lo"], check=True)
            database = ThreadingTCPServer((ADDRESS, 5432), Database)
            database.daemon_threads = True
            return [UDPServer((ADDRESS, 53), _Names), database]

        self._servers = network.inside(listen)
        for server in self._servers:
            threading.Thread(target=server.serve_forever, daemon=True).start()

    def stop(self) -> None:
        for server in self._servers:
            server.shutdown()
            server.server_close()


class _Names(BaseRequestHandler):
    """Knows one name (RFC 1035, section 4.1)."""

    def handle(self) -> None:
        query, listening = self.request
        question = query[12 : query.index(0, 12) + 5]  # the name, its type and its class
        is_known = question[:-4].lower() == DATABASE
        record = b""
        if is_known and question[-4:-2] == b"\0\1":  # type A
            record = b"\xc0\x0c\0\1\0\1\0\0\0\x3c\0\4" + socket.inet_aton(ADDRESS)
        flags = b"\x85\x80" if is_known else b"\x85\x83"  # 3: there is no such name
        counts = bytes([0, 1, 0, bool(record), 0, 0, 0, 0])
        listening.sendto(query[:2] + flags + counts + question + record, self.client_address)
