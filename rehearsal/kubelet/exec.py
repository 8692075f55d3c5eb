"""Implements `kubectl exec` and `attach` for simulated pods. Commands run locally.

The API server talks to kubelets over SPDY/3.1, of which this is a minimal subset
(chromium.org/spdy/spdy-protocol/spdy-protocol-draft3-1). The client always opens streams in the
same order (client-go, tools/remotecommand), so their compressed headers are not parsed.
"""

import contextlib
import json
import os
import select
import socket
import ssl
import struct
import subprocess
import termios
import threading
import zlib
from collections.abc import Callable, Mapping, Sequence
from queue import SimpleQueue
from typing import Any, Final

from rehearsal.kubelet.console import PIECE, Console

UPGRADE: Final = (
    b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: SPDY/3.1\r\n"
    b"X-Stream-Protocol-Version: v4.channel.k8s.io\r\n\r\n"
)
SYN_STREAM, SYN_REPLY, PING = 1, 2, 6
LAST: Final = 1  # the flag of a stream's last frame


def run(
    client: socket.socket, command: Sequence[str], environment: Mapping[str, str], *, stdin: bool
) -> None:
    """Run a command and stream its input and output until it exits."""
    process = subprocess.Popen(
        command, env=environment,
        stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
    )  # fmt: skip
    names = ["error", "stdin", "stdout", "stderr"] if stdin else ["error", "stdout", "stderr"]
    outputs = {process.stdout: "stdout", process.stderr: "stderr"}
    _connect(client, names, process.stdin, outputs, process.wait)


def attach(client: socket.socket, console: Console, options: Mapping[str, str]) -> None:
    """Attach the client to the container's console until the container exits."""
    streams = {"input": "stdin", "output": "stdout", "error": "stderr", "tty": "resize"}
    names = ["error", *(name for option, name in streams.items() if option in options)]
    with open(console.attach(), "rb", 0) as output:
        _connect(client, names, console.input, {output: "stdout"}, lambda: 0)


def _connect(
    client: socket.socket,
    names: Sequence[str],
    stdin: Any,
    outputs: dict[Any, str],
    exit_code: Callable[[], int],
) -> None:
    """Relay a process's stdin, output and exit code over the SPDY connection `client`.

    All socket I/O happens in this thread, because an OpenSSL connection is not thread-safe.
    """
    client.sendall(UPGRADE)
    typed: SimpleQueue[bytes] = SimpleQueue()
    threading.Thread(target=_write_stdin, args=(stdin, typed), daemon=True).start()
    streams: dict[str, int] = {}
    headers = zlib.compressobj()

    def read_frame() -> None:
        """Read one SPDY frame from the client and handle it."""
        first, second = struct.unpack("!II", _receive(client, 8))
        data = _receive(client, second & 0xFFFFFF)
        if first == 0x80030000 | PING:
            client.sendall(struct.pack("!II", first, second) + data)
        elif first == 0x80030000 | SYN_STREAM:
            streams[names[len(streams)]] = struct.unpack("!I", data[:4])[0]
            none = headers.compress(bytes(4)) + headers.flush(zlib.Z_SYNC_FLUSH)
            reply = data[:4] + none
            client.sendall(struct.pack("!II", 0x80030000 | SYN_REPLY, len(reply)) + reply)
        elif first == streams.get("resize") and data:
            size = json.loads(data.splitlines()[-1])
            with contextlib.suppress(ValueError, termios.error):  # The container has ended.
                termios.tcsetwinsize(stdin, (size["Height"], size["Width"]))
        elif first == streams.get("stdin"):
            typed.put(data)
            if second >> 24 & LAST and data:
                typed.put(b"")

    def send(name: str, data: bytes, flags: int = 0) -> None:
        client.sendall(struct.pack("!II", streams[name], flags << 24 | len(data)) + data)

    while len(streams) < len(names):
        read_frame()
    if "stderr" in streams and "stderr" not in outputs.values():
        send("stderr", b"", LAST)
    while outputs:
        held = isinstance(client, ssl.SSLSocket) and client.pending()
        ready: list[Any] = [client] if held else select.select([client, *outputs], [], [])[0]
        for stream in ready:
            if stream is client:
                read_frame()
            else:
                data = os.read(stream.fileno(), PIECE)
                send(outputs[stream], data, 0 if data else LAST)
                if not data:
                    del outputs[stream]
    send("error", json.dumps(_status(exit_code())).encode(), LAST)


def _write_stdin(stdin: Any, typed: SimpleQueue[bytes]) -> None:
    """Copy queued input to the command's stdin. Runs in a thread, as writes may block."""
    with contextlib.suppress(OSError, ValueError), stdin:
        while data := typed.get():
            stdin.write(data)
            stdin.flush()


def _receive(client: socket.socket, size: int) -> bytes:
    data = b""
    while len(data) < size:
        more = client.recv(size - len(data))
        if not more:
            raise ConnectionAbortedError
        data += more
    return data


def _status(code: int) -> dict[str, object]:
    """Return the Status object from which `kubectl` reads the exit code."""
    if not code:
        return {"metadata": {}, "status": "Success"}
    return {
        "metadata": {},
        "status": "Failure",
        "reason": "NonZeroExitCode",
        "message": f"command terminated with exit code {code}",
        "details": {"causes": [{"reason": "ExitCode", "message": str(code)}]},
    }
