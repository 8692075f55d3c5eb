"""Inject faults into the responses of a fake vendor API.

    inject(hetzner.app, Fault("status", "POST", "/servers", status=503))

status              answers `status` with `code`; nothing is changed
drop_before_change  closes the connection; nothing is changed
drop_after_change   makes the change, then closes the connection without an answer
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Callable
from dataclasses import dataclass
from fnmatch import fnmatchcase

from werkzeug.exceptions import ClientDisconnected

from rehearsal.clouds.http import Call, Refusal, Reply, RestApi


@dataclass(frozen=True)
class Fault:
    """A fault to inject into the first `times` matching requests.

    `path` is a shell pattern, relative to the API root (`/servers/*`).
    """

    kind: str
    method: str = "*"
    path: str = "*"
    times: int = 1
    status: int = 503
    code: str = "unavailable"


RATE_LIMIT = Fault("status", status=429, code="rate_limit_exceeded")


def inject(app: RestApi, fault: Fault, before_drop: Callable[[], None] = lambda: None) -> None:
    """Add faults to the app. `before_drop` runs before a connection is dropped."""
    original_respond, left = app.respond, iter(range(fault.times))

    def faulty(call: Call) -> Reply:
        is_triggered = (
            call.path.startswith(app.root)
            and fnmatchcase(call.method, fault.method)
            and fnmatchcase(call.path.removeprefix(app.root), fault.path)
            and next(left, None) is not None
        )
        if not is_triggered:
            return original_respond(call)
        if fault.kind == "status":
            raise Refusal(fault.status, fault.code, "injected by a test")
        if fault.kind == "drop_after_change":
            original_respond(call)
        before_drop()
        connection: socket.socket = call.environ["werkzeug.socket"]
        # Reset on close, or a client that is still sending would wait for its timeout.
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        connection.shutdown(socket.SHUT_RDWR)
        raise ClientDisconnected

    app.respond = faulty  # type: ignore[method-assign]
