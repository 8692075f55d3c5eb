"""Runs one command in a pod of its own, for `ops run` and `ops database psql`.

The pod has no controller, so nothing starts it a second time, and no release replaces it. Its
output comes from its log, which also has the first lines. A terminal is attached by kubectl.
"""

from __future__ import annotations

import os
import re
import secrets
import select
import signal
import subprocess
import sys
import termios
import time
import tty
from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from datetime import UTC, datetime, timedelta
from threading import Thread, Timer
from typing import Final

from honeydue.clients.diagnosis import diagnose_pod, is_one_off, moment, short
from honeydue.clients.kubernetes import NAME, NAMESPACE, Kubernetes, Object, dig, name_of, path
from honeydue.clients.log_lines import sanitize
from honeydue.clients.processes import require
from honeydue.config.services import RUN
from honeydue.errors import NoAnswerError, OpsError
from ops.cluster.container_log import ContainerLog
from ops.cluster.kubectl import started_kubectl
from ops.terminal import note

_EVERY: Final = 0.3  # seconds between two looks at the pod
_TRIES: Final = 10
_NEVER_CONNECTED: Final = (
    r"(?i)unable to upgrade|cannot attach|completed pod|not running|not found|container is in "
    r"|no running task|bad handshake"
)
_UNKNOWN_END: Final = "look at what the command has done before you run it again"


def run_once(
    cluster: Kubernetes, row: str, spec: Object, variables: Mapping[str, str] | None = None
) -> int:
    """Returns the exit code. `spec`: a pod's, with one container. `variables`: secret ones."""
    is_terminal = sys.stdin.isatty() and sys.stdout.isatty()
    is_piped = not sys.stdin.isatty() and not os.path.samestat(os.fstat(0), os.stat(os.devnull))
    if has_input := is_terminal or is_piped:
        require("kubectl")
    name, (container,) = f"{row}-run-{secrets.token_hex(3)}", spec["containers"]
    container |= {"stdin": has_input, "stdinOnce": has_input, "tty": is_terminal}
    run = OneOff(cluster, name, container["name"])
    delete_ended(cluster)
    try:
        if variables:
            cluster.create("Secret", name, stringData=dict(variables))
            container["envFrom"] = [{"secretRef": {"name": name}}]
        uid = run.create({NAME: row + RUN}, {**spec, "restartPolicy": "Never"})
        if variables:  # So it goes with the pod, also when this process is killed.
            owner = {"apiVersion": "v1", "kind": "Pod", "name": name, "uid": uid}
            cluster.patch("Secret", name, metadata={"ownerReferences": [owner]})
        run.wait_for_its_start()
        if is_terminal:
            run.attach_the_terminal()
        else:
            run.copy_output(with_input=is_piped)
        return run.exit_code()
    finally:
        try:
            for kind in ("Pod", "Secret"):
                cluster.delete(kind, name)
        except OpsError:
            note(f"Its pod is left. To delete it: kubectl -n {NAMESPACE} delete pod {name}")


def verbatim(words: Iterable[str]) -> list[str]:
    """Kubernetes would fill in `$(NAME)`, and make `$` of `$$`."""
    return [word.replace("$", "$$") for word in words]


def delete_ended(cluster: Kubernetes) -> None:
    """The pods whose `ops` was killed. The last minutes are left to those that still read."""
    for pod in filter(is_one_off, cluster.all("Pod")):
        ended = moment(dig(_state(pod), "terminated", "finishedAt"))
        if ended and datetime.now(UTC) - ended > timedelta(minutes=10):
            cluster.delete("Pod", name_of(pod))


class OneOff:
    """One such pod, from its creation to its exit code. Methods raise OpsError."""

    def __init__(self, cluster: Kubernetes, name: str, container: str) -> None:
        self._cluster, self._name = cluster, name
        about = {"metadata": {"name": name, "namespace": NAMESPACE}}
        self._log = ContainerLog(cluster, about, container)
        self._attach = ("--namespace", NAMESPACE, "attach", name, "--stdin", "--quiet")
        self._said: set[str] = set()
        self._input_error = ""

    def create(self, labels: Mapping[str, str], spec: Object) -> str:
        """Returns its uid. When a manager's answer is lost, the next one has the pod already."""
        pod = {"metadata": {"name": self._name, "labels": labels}, "spec": spec}
        self._cluster.must("POST", path("Pod"), pod, also_ok=(409,))
        return str(self._pod()["metadata"]["uid"])

    def wait_for_its_start(self) -> None:
        began = time.monotonic()
        while not {"running", "terminated"} & _state(pod := self._pod()).keys():
            if time.monotonic() - began > 5:
                self._note_once(f"Waiting for the pod {self._name} …")
                events = self._cluster.all(
                    "Event", fieldSelector=f"involvedObject.name={self._name}"
                )
                if problem := diagnose_pod(pod, events):
                    what = sanitize(f"its pod does not start: {problem.cause}: {problem.message}")
                    if problem.permanent:
                        raise OpsError(what, "ops status")
                    self._note_once(f"{what}\nCtrl-C gives up.")
            time.sleep(_EVERY)

    def copy_output(self, *, with_input: bool) -> None:
        with ExitStack() as stack:
            if with_input:
                command = started_kubectl(self._cluster, *self._attach, stdout=subprocess.DEVNULL)
                watcher = Thread(
                    target=self._watch_input, args=[stack.enter_context(command)], daemon=True
                )
                watcher.start()
            while "terminated" not in _state(self._pod()):
                self._copy_log(follow="true")
            if not any(self._copy_log() for _ in range(_TRIES)):
                note("The log of its pod cannot be read, so a part of the output may be missing.")
            if with_input:
                watcher.join(5)
            if self._input_error:
                raise OpsError(f"its input has broken off: {self._input_error}", _UNKNOWN_END)

    def _copy_log(self, **options: str) -> bool:
        """A log that cannot be read is no reason to end the command."""
        try:
            for line in self._log.read(**options):
                _write(line.text)
        except OpsError:
            time.sleep(1)
            return False
        time.sleep(_EVERY * bool(options))
        return True

    def _watch_input(self, kubectl: subprocess.Popen[bytes]) -> None:
        """The command takes a lost connection for the end of its input, and may well succeed.
        Without any connection it would wait for ever, unless it needs no input."""
        with suppress(OpsError, ValueError):
            errors = sanitize(
                kubectl.stderr.read().decode(errors="replace") if kubectl.stderr else ""
            )
            if kubectl.wait() and not re.search(_NEVER_CONNECTED, errors):
                self._input_error = errors.strip() or "kubectl was killed"
            if kubectl.returncode and not self._terminates_soon():
                note(f"Its input does not reach it: {errors}")
                self._cluster.delete("Pod", self._name)

    def attach_the_terminal(self) -> None:
        """Kubernetes repeats nothing for a terminal that comes late, so the log fills the gap."""
        before = self._new_lines()
        _write(before)
        errors, is_first = b"", True
        if "running" in _state(self._pod()):
            with _pseudoterminal() as (ours, theirs), ExitStack() as stack:
                words = (*self._attach, "--tty")
                kubectl = stack.enter_context(started_kubectl(self._cluster, *words, stdout=theirs))
                stack.enter_context(_same_size(ours, kubectl))
                os.close(theirs)
                hint = Timer(2, _write, [b"(A prompt may be hidden: type your answer.)\r\n"])
                stack.callback(hint.cancel)
                hint.start()
                while data := _read(ours):
                    if is_first:
                        hint.cancel()
                        time.sleep(_EVERY)  # Now the log has what came before.
                        lines = self._new_lines()
                        data += _read(ours, only_if_ready=True)
                        data, is_first = without_overlap(lines, data) + data, False
                    _write(data)
                errors = kubectl.stderr.read() if kubectl.stderr else b""
        if not self._terminates_soon():
            why = sanitize(errors.decode(errors="replace")).strip()
            raise OpsError(f"the terminal has lost the pod: {why}", _UNKNOWN_END)
        if is_first:
            _write(self._new_lines())

    def exit_code(self) -> int:
        ended = _state(self._pod())["terminated"]
        if ended.get("reason") in ("StartError", "ContainerCannotRun"):
            what = f"the command cannot be started: {sanitize(short(ended.get('message', '')))}"
            raise OpsError(what, "name a program that the image has, by its whole path")
        if ended.get("reason") == "OOMKilled":
            note("The command was killed: it needed more than the memory of its row.")
        return int(ended["exitCode"])

    def _pod(self) -> Object:
        """Waits while the cluster is silent. Raises OpsError when its command has no end."""
        while True:
            try:
                pod = self._cluster.find("Pod", self._name)
                break
            except NoAnswerError:
                self._note_once(f"The cluster does not answer. {self._name} goes on; so does this.")
                time.sleep(1)
        if "terminated" not in _state(pod):
            if not pod or "deletionTimestamp" in pod["metadata"]:
                raise OpsError(
                    f"the pod {self._name} was deleted, or its node is lost", _UNKNOWN_END
                )
            if dig(pod, "status", "phase") == "Failed":
                why = sanitize(dig(pod, "status", "message") or "an init container has failed")
                raise OpsError(f"the pod {self._name} has failed: {why}", _UNKNOWN_END)
        return pod

    def _terminates_soon(self) -> bool:
        """The kubelet reports the end of a container some seconds later."""
        limit = time.monotonic() + 20
        while "terminated" not in _state(self._pod()) and time.monotonic() < limit:
            time.sleep(_EVERY)
        return time.monotonic() < limit

    def _new_lines(self) -> bytes:
        """As a terminal gets them."""
        text = b""
        with suppress(OpsError):
            for line in self._log.read():
                text += line.text.replace(b"\r\n", b"\n").replace(b"\n", b"\r\n")
        return text

    def _note_once(self, text: str) -> None:
        if text not in self._said:
            self._said.add(text)
            note(text)


def without_overlap(logged: bytes, attached: bytes) -> bytes:
    """The part of the log that came before the terminal was attached."""
    starts = range(len(logged) + 1)
    return logged[: next(n for n in starts if _is_start(logged, n, attached))]


def _is_start(logged: bytes, start: int, attached: bytes) -> bool:
    size = min(len(logged) - start, len(attached))
    return logged.startswith(memoryview(attached)[:size], start)


def _state(pod: Object) -> Object:
    return dig(pod, "status", "containerStatuses", 0, "state") or {}


def _write(data: bytes) -> None:
    sys.stdout.buffer.write(data)
    sys.stdout.buffer.flush()


def _read(terminal: int, *, only_if_ready: bool = False) -> bytes:
    """Empty when kubectl has ended."""
    with suppress(OSError):
        if not only_if_ready or select.select([terminal], [], [], 0)[0]:
            return os.read(terminal, 1 << 16)
    return b""


@contextmanager
def _pseudoterminal() -> Iterator[tuple[int, int]]:
    """Between kubectl and the operator's terminal, whose modes a killed kubectl would not reset."""
    ours, theirs = os.openpty()
    tty.setraw(theirs)
    termios.tcsetwinsize(ours, termios.tcgetwinsize(1))
    modes = termios.tcgetattr(0)
    try:
        yield ours, theirs
    finally:
        os.close(ours)
        with suppress(termios.error):
            termios.tcsetattr(0, termios.TCSADRAIN, modes)


@contextmanager
def _same_size(terminal: int, kubectl: subprocess.Popen[bytes]) -> Iterator[None]:
    def resize(*_: object) -> None:
        termios.tcsetwinsize(terminal, termios.tcgetwinsize(1))
        kubectl.send_signal(signal.SIGWINCH)

    before = signal.signal(signal.SIGWINCH, resize)
    try:
        yield
    finally:
        signal.signal(signal.SIGWINCH, before)
