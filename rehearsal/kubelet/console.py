"""Handles stdin, stdout and stderr of a local process that runs in place of a container.

The log receives complete, timestamped lines. Attached clients receive new output immediately,
without any history.
"""

import contextlib
import os
import select
import threading
from collections.abc import Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final

PIECE: Final = 1 << 16


def stamped(text: bytes) -> bytes:
    """Prefix each line with a timestamp, as in a container log."""
    at = f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%S.%f}000Z ".encode()
    return b"".join(at + line for line in text.replace(b"\r\n", b"\n").splitlines(keepends=True))


class Console:
    def __init__(self, log: Path, container: Mapping[str, Any]) -> None:
        self.is_terminal = bool(container.get("tty"))
        self._listeners: list[int] = []
        self._lock, self._has_ended = threading.Lock(), False
        self._log = log.open("wb", buffering=0)
        if self.is_terminal:
            self._output, theirs = os.openpty()
            self.input, stdin = open(os.dup(self._output), "wb", 0), os.dup(theirs)  # noqa: SIM115
        else:
            (self._output, theirs), (stdin, ours) = os.pipe(), os.pipe()
            self.input = open(ours, "wb", 0)  # noqa: SIM115
        if not container.get("stdin"):
            self.input.close()
        self.streams = {"stdin": stdin, "stdout": theirs, "stderr": theirs}
        """The file descriptors to pass to the process."""
        self._thread = threading.Thread(target=self._copy, daemon=True)

    def begin(self) -> None:
        """Start copying the process's output to its log file and to `kubectl attach` clients.

        Call this after the process has started.
        """
        for descriptor in set(self.streams.values()):
            os.close(descriptor)
        self._thread.start()

    def end(self) -> None:
        """Wait until the log is complete. Call this after the process has exited."""
        self._has_ended = True
        self._thread.join()
        self.input.close()

    def attach(self) -> int:
        """Return a file descriptor from which the container's future output can be read."""
        reader, writer = os.pipe()
        with self._lock:
            if self._log.closed:
                os.close(writer)
            else:
                self._listeners.append(writer)
        return reader

    def _copy(self) -> None:
        line = b""
        while data := self._read():
            whole, newline, line = (line + data).rpartition(b"\n")
            self._log.write(stamped(whole + newline))
            for listener in list(self._listeners):
                with contextlib.suppress(OSError):
                    os.write(listener, data)
        self._log.write(stamped(line))
        with self._lock:
            self._log.close()
            for descriptor in (self._output, *self._listeners):
                os.close(descriptor)

    def _read(self) -> bytes:
        """Read output. Return b"" once the process exits, even if children keep the stream open."""
        poll = select.poll()
        poll.register(self._output)
        while not poll.poll(200):
            if self._has_ended and not poll.poll(0):
                return b""
        try:
            return os.read(self._output, PIECE)
        except OSError:  # A terminal reports EOF as an error.
            return b""
