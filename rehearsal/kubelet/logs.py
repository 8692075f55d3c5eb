"""The kubelet endpoints that the API server calls for `kubectl logs`, `exec` and `attach`.

GET /containerLogs/<namespace>/<pod>/<container>?follow=true&tailLines=10&previous=true, as in
k8s.io/kubernetes, pkg/kubelet/server/server.go.
"""

import select
import socket
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from datetime import UTC, datetime, timedelta
from functools import partial
from itertools import chain, islice
from pathlib import Path
from typing import Any, Final

from werkzeug.wrappers import Request, Response

from rehearsal.kubelet import exec
from rehearsal.kubelet.pod import Pod

POLL: Final = 0.2  # polling interval in seconds
KNOWN: Final = {
    *("follow", "previous", "timestamps"),
    *("tailLines", "limitBytes", "sinceSeconds", "sinceTime"),
}


def serving(find: Callable[[str, str], Pod | None]) -> Any:
    """Return a WSGI application that serves the kubelet's logs, exec and attach endpoints.

    `find` looks up a simulated pod by namespace and name.
    """

    @Request.application
    def respond(request: Request) -> Response:
        match request.path.split("/"):
            case ["", "containerLogs", namespace, name, container]:
                pod = find(namespace, name)
            case ["", "exec", namespace, name, _] if target := find(namespace, name):
                words, stdin = (
                    target.command(request.args.getlist("command")),
                    "input" in request.args,
                )
                exec.run(request.environ["werkzeug.socket"], words, target.environment, stdin=stdin)
                raise ConnectionAbortedError  # The response was already sent over SPDY.
            case ["", "attach", namespace, name, _] if (target := find(namespace, name)) and (
                target.console
            ):
                exec.attach(request.environ["werkzeug.socket"], target.console, request.args)
                raise ConnectionAbortedError
            case _:
                return Response("simulated containers do not support this request", 404)
        if unknown := request.args.keys() - KNOWN:
            return Response(f"the rehearsal does not support {', '.join(unknown)}", 400)
        previous = request.args.get("previous") == "true"
        if pod is None or not pod.log(container, previous=previous)[0].is_file():
            return Response("there is no such log (yet)", 400)
        follow = request.environ["werkzeug.socket"] if "follow" in request.args else None
        tail = request.args.get("tailLines", type=int)
        lines = _read(partial(pod.log, container, previous=previous), tail, follow)
        if limit := request.args.get("limitBytes", type=int):
            return Response(bytes(islice(chain.from_iterable(_chosen(lines, request.args)), limit)))
        return Response(_chosen(lines, request.args))

    return respond


def _chosen(lines: Iterable[bytes], options: Mapping[str, str]) -> Iterator[bytes]:
    since = datetime.fromisoformat(options.get("sinceTime", "1970-01-01T00:00:00Z"))
    if seconds := options.get("sinceSeconds"):
        since = datetime.now(UTC) - timedelta(seconds=int(seconds))
    first = since.astimezone(UTC).strftime("%Y-%m-%dT%H:%M:%S").encode()
    for line in lines:
        if not line or line >= first:
            yield line if options.get("timestamps") == "true" else line.partition(b" ")[2]


def _read(
    log: Callable[[], tuple[Path, bool]], tail: int | None, client: socket.socket | None
) -> Iterator[bytes]:
    """Yield log lines. With `client`, follow until it disconnects or the container exits."""
    with log()[0].open("rb") as file:
        lines: Iterable[bytes] = file if tail is None else deque(file, tail)
        yield b""  # Send the headers immediately, even if the log is empty.
        while True:
            _, grows = log()  # Check before reading, so that the final lines are included.
            yield from lines
            # The client sends no more data, so a readable socket means that it disconnected.
            if not (client and grows) or any(select.select([client], [], [], POLL)):
                return
            lines = file
