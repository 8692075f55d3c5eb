"""A real PgBouncer in transaction mode."""

from __future__ import annotations

import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from rehearsal.cluster.processes import listens
from rehearsal.database import Postgres, as_postgres


@contextmanager
def pgbouncer(server: Postgres, folder: Path, role: str) -> Iterator[dict[str, str]]:
    """Pool the role's sessions on all databases. Yield the pooler's address as libpq variables."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    (folder / "users").write_text(f'"{role}" ""\n')
    (folder / "pgbouncer.ini").write_text(
        f"[databases]\n* = host={server.address['PGHOST']} port={server.address['PGPORT']}\n"
        "[pgbouncer]\npool_mode = transaction\n"
        f"listen_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\nauth_type = trust\n"
        f"auth_file = {folder}/users\nignore_startup_parameters = extra_float_digits\n"
    )
    command = as_postgres("pgbouncer", str(folder / "pgbouncer.ini"))
    with subprocess.Popen(command, stderr=subprocess.DEVNULL) as pooler:
        try:
            while not listens(port):
                assert pooler.poll() is None, "pgbouncer has exited"
                time.sleep(0.05)
            yield {"PGHOST": "127.0.0.1", "PGPORT": str(port)}
        finally:
            pooler.terminate()
