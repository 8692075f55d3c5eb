"""Programs that are kept running until they are stopped."""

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
"""How long a program may take to end by itself; an API server drains for longer than we wait."""
LOG_LIMIT: Final = 32 * 1024**2
FIRST_BACKOFF: Final = 0.5
LAST_BACKOFF: Final = 10.0


class Supervised:
    """One program that is to run until `stop`: started in a thread of its own, restarted with
    back-off when it ends. `reason()` says how it last ended."""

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
        self._folder = folder or log.parent
        self._environment = environment
        self._on_restart = on_restart
        self._stopping = threading.Event()
        self._lock = threading.Lock()
        self._process: subprocess.Popen[bytes] | None = None
        self._ended = ""
        # The kernel ends the program with the *thread* that started it: this one lives as long.
        self._thread = threading.Thread(target=self._keep, name=name, daemon=True)

    def start(self) -> Self:
        self._thread.start()
        return self

    @property
    def pid(self) -> int | None:
        """None while it does not run."""
        process = self._process
        return process.pid if process and process.poll() is None else None

    def reason(self) -> str:
        """How it last ended, with its last words; empty while it never did."""
        return self._ended

    def wait_until(self, ready: Callable[[], bool]) -> Self:
        """Raises RehearsalError when the program ends before it is ready."""
        limit = time.monotonic() + START_SECONDS
        while not ready():
            if self.reason() or time.monotonic() > limit:
                self.stop()
                why = self.reason() or f"{self.name} was not ready in time"
                raise RehearsalError(f"{why}\n  fix: see {self._log}, then run again")
            time.sleep(0.05)
        return self

    def request_stop(self) -> None:
        """Begins the end of it; `stop` waits for it."""
        self._stopping.set()
        self._send(signal.SIGTERM)

    def stop(self) -> None:
        self.request_stop()
        self._thread.join(TERM_SECONDS)
        self._send(signal.SIGKILL)
        self._thread.join()

    def _send(self, number: signal.Signals) -> None:
        """To the program and all that it started: it leads a session of its own."""
        with self._lock, contextlib.suppress(ProcessLookupError):
            if self.pid:
                os.killpg(self.pid, number)

    def _keep(self) -> None:
        backoff = FIRST_BACKOFF
        while not self._stopping.is_set():
            status = self._run()
            if self._stopping.is_set():
                return
            self._ended = f"{self.name} ended ({status}): {last_log_lines(self._log)}"
            self._on_restart(f"{self._ended}; started again in {backoff:g} s")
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
    """True when a program has this port of 127.0.0.1."""
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def refuse_taken(*ports: int) -> None:
    for port in filter(listens, ports):
        raise RehearsalError(
            f"port {port} on 127.0.0.1, which this rehearsal uses, is taken\n"
            f"  fix: end what listens there (`ss -ltnp 'sport = :{port}'` names it)"
        )


def answers(host: str, port: int, path: str) -> bool:
    """Whether a plain GET succeeds there."""
    try:
        # Without `verify`, httpx would read all root certificates for each request.
        answer = httpx.get(f"http://{host}:{port}{path}", timeout=2, verify=False, trust_env=False)
    except httpx.HTTPError:
        return False
    return not answer.is_error


def last_log_lines(log: Path) -> str:
    """The last line of a log that says something."""
    try:
        with log.open("rb") as file:
            file.seek(max(0, log.stat().st_size - 8192))
            lines = file.read().decode(errors="replace").splitlines()
    except OSError:
        return "no log"
    telling = [line.strip() for line in lines if line.strip()]
    return telling[-1][:300] if telling else "it said nothing"
