"""Runs the page of `make trial` as a local process, so that its text and its crash are real."""

import socket
import sys
from pathlib import Path
from typing import Final

from rehearsal.kubelet.addresses import Container, Kubelets, Program

CONTAINER: Final = "honeydue/hello"
_PORT: Final = 8000


def start(container: Container, _: Kubelets) -> Program | None:
    """Return what the trial's entrypoint would run, or None for another service of that name.

    The entrypoint itself is not run, because it would listen on every address of this machine.
    """
    if container.command == ["/bin/false"]:
        return Program(["false"], ports={_PORT: ("127.0.0.1", _find_free_port())})
    if "http.server" not in " ".join(container.command):
        return None
    folder, port = Path(container.paths["/tmp"]), _find_free_port()
    (folder / "index.html").write_text(container.environment.get("MESSAGE", "") + "\n")
    server = [sys.executable, "-S", "-m", "http.server", "--bind=127.0.0.1", f"-d{folder}"]
    return Program([*server, str(port)], ports={_PORT: ("127.0.0.1", port)})


def _find_free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as free:
        return int(free.getsockname()[1])
