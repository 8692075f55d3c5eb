"""Supervises long-running processes."""

import contextlib
import os
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Final, Self

import httpx

from rehearsal.home import RehearsalError
from rehearsal.tools.system import dying_with_parent

START_SECONDS: Final = 180.0
TERM_SECONDS: Final = 5.0
"""The grace period before SIGKILL. It is shorter than an API server takes to drain."""
LOG_LIMIT: Final = 32 * 1024**2
FIRST_BACKOFF: Final = 0.5
LAST_BACKOFF: Final = 10.0


class Supervised:
    """A process that a background thread restarts with backoff until `stop` is called."""

    def __init__(
        self,
        name: str,
        command: Sequence[str],
        *,
        log: Path,
        folder: Path | None = None,
        environment: Mapping[str, str] | None = None,
        on_restart: Callable[[str], None] = lambda _line: None,
    ) -> None:
        self.name = name
        self._command = command
        self._log = log
        self._log_start = log.stat().st_size if log.exists() else 0
        self._folder = folder or log.parent
        self._environment = environment
        self._on_restart = on_restart
        self._stopping = threading.Event()
        self._lock = threading.Lock()
        self._process: subprocess.Popen[bytes] | None = None
        self._ended = ""
        # The kernel kills the process when its parent *thread* exits, so that thread must last.
        self._thread = threading.Thread(target=self._keep, name=name, daemon=True)

    def start(self) -> Self:
        self._thread.start()
        return self

    @property
    def pid(self) -> int | None:
        """The process ID, or None if the process is not running."""
        process = self._process
        return process.pid if process and process.poll() is None else None

    def reason(self) -> str:
        """Return the last exit status and log line, or "" if the process has never exited."""
        return self._ended

    def has_exited_with(self, message: str) -> bool:
        """Return whether the process has logged this message, and has exited at least once."""
        return bool(self._ended) and message.encode() in self._log.read_bytes()[self._log_start :]

    def wait_until(self, ready: Callable[[], bool]) -> Self:
        """Wait until `ready()` is true.

        Raises RehearsalError if the process exits first or is not ready within START_SECONDS.
        """
        limit = time.monotonic() + START_SECONDS
        while not ready():
            if self.reason() or time.monotonic() > limit:
                self.stop()
                why = self.reason() or f"{self.name} was not ready in time"
                raise RehearsalError(f"{why}\n  fix: see {self._log}, then rerun the command")
            time.sleep(0.05)
        return self

    def request_stop(self) -> None:
        """Send SIGTERM without waiting for the process to exit."""
        self._stopping.set()
        self._send(signal.SIGTERM)

    def stop(self) -> None:
        self.request_stop()
        self._thread.join(TERM_SECONDS)
        self._send(signal.SIGKILL)
        self._thread.join()

    def freeze(self, *, is_frozen: bool) -> None:
        self._send(signal.SIGSTOP if is_frozen else signal.SIGCONT)

    def _send(self, number: signal.Signals) -> None:
        """Send a signal to the whole process group."""
        with self._lock, contextlib.suppress(ProcessLookupError):
            if self.pid:
                os.killpg(self.pid, number)

    def _keep(self) -> None:
        backoff = FIRST_BACKOFF
        while not self._stopping.is_set():
            status = self._run()
            if self._stopping.is_set():
                return
            self._ended = f"{self.name} exited ({status}): {_last_log_line(self._log)}"
            self._on_restart(f"{self._ended}; restarting in {backoff:g} s")
            self._stopping.wait(backoff)
            backoff = min(backoff * 2, LAST_BACKOFF)

    def _run(self) -> str:
        self._log.parent.mkdir(parents=True, exist_ok=True)
        if self._log.exists() and self._log.stat().st_size > LOG_LIMIT:
            self._log.replace(self._log.with_suffix(".old.log"))
        try:
            with self._log.open("ab") as out, self._lock:
                if self._stopping.is_set():
                    return "stopped"
                self._process = subprocess.Popen(
                    dying_with_parent(self._command),
                    stdin=subprocess.DEVNULL,
                    stdout=out,
                    stderr=subprocess.STDOUT,
                    env=self._environment,
                    start_new_session=True,
                    cwd=self._folder,
                )
        except OSError as error:
            return error.strerror or str(error)
        code = self._process.wait()
        return f"signal {-code}" if code < 0 else f"exit {code}"


def listens(port: int) -> bool:
    """Return whether a process listens on this port of 127.0.0.1."""
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def refuse_taken(*ports: int) -> None:
    for port in ports:
        if not listens(port):
            continue
        raise RehearsalError(
            f"port {port} on 127.0.0.1, which this rehearsal needs, is already in use\n"
            f"  fix: stop the process that uses it (`ss -ltnp 'sport = :{port}'` shows it)"
        )


def is_responding(host: str, port: int, path: str) -> bool:
    """Return whether an HTTP GET of the path succeeds."""
    try:
        # Without `verify`, httpx would read all root certificates for each request.
        response = httpx.get(
            f"http://{host}:{port}{path}", timeout=2, verify=False, trust_env=False
        )
    except httpx.HTTPError:
        return False
    return not response.is_error


def _last_log_line(log: Path) -> str:
    """Return the last non-blank line of a log."""
    try:
        with log.open("rb") as file:
            file.seek(max(0, log.stat().st_size - 8192))
            lines = file.read().decode(errors="replace").splitlines()
    except OSError:
        return "no log"
    nonblank = [line.strip() for line in lines if line.strip()]
    return nonblank[-1][:300] if nonblank else "the log is empty"
