"""Runs one command in a pod of its own, for `ops run` and `ops database psql`.

The pod has no controller, so nothing starts it a second time, and no release replaces it. Its
output comes from its log, which also has the first lines. A terminal is attached by kubectl.
"""

from __future__ import annotations

import os
import re
import secrets
import subprocess
import sys
import time
from collections.abc import Iterable, Mapping
from contextlib import ExitStack, suppress
from datetime import UTC, datetime, timedelta
from itertools import takewhile
from threading import Thread
from typing import Final

from lightkube.models.core_v1 import EnvFromSource, PodSpec, SecretEnvSource
from lightkube.models.meta_v1 import ObjectMeta
from lightkube.resources.core_v1 import Event, Pod, Secret

from honeydue.clients.diagnosis import diagnose_pod, is_one_off, short
from honeydue.clients.kubernetes import NAME, NAMESPACE, Kubernetes, path
from honeydue.clients.log_lines import sanitize
from honeydue.clients.objects import filled, is_terminating, main_state, name_of, status_of, uid_of
from honeydue.clients.processes import require
from honeydue.clients.waiting import hiding_waits
from honeydue.config.services import RUN
from honeydue.errors import OpsError, UnreachableError
from ops.cluster.container_log import ContainerLog
from ops.cluster.kubectl import started_kubectl
from ops.terminal import QUIET_SECONDS, note

_EVERY: Final = 0.3  # seconds between two looks at the pod
_TRIES: Final = 10
_ATTACH_TIME: Final = timedelta(seconds=3)
"""kubectl may need so long to connect, and shows nothing that was printed before."""
_READING_TIME: Final = timedelta(minutes=10)
_NEVER_CONNECTED: Final = (
    r"(?i)unable to upgrade|cannot attach|completed pod|not running|not found|container is in "
    r"|no running task|bad handshake"
)
_UNKNOWN_END: Final = "look at what the command has done before you run it again"


def run_once(
    cluster: Kubernetes, row: str, spec: PodSpec, variables: Mapping[str, str] | None = None
) -> int:
    """Return the exit code. `spec` has one container. `variables`: secret ones."""
    is_terminal = sys.stdin.isatty() and sys.stdout.isatty()
    is_piped = not sys.stdin.isatty() and not os.path.samestat(os.fstat(0), os.stat(os.devnull))
    if has_input := is_terminal or is_piped:
        require("kubectl")
    name = f"{row}-run-{secrets.token_hex(3)}"
    (container,) = spec.containers
    container.stdin = has_input
    container.stdinOnce = has_input
    container.tty = is_terminal
    spec.restartPolicy = "Never"
    run = OneOff(cluster, name, container.name)
    delete_ended(cluster)
    try:
        run.create({NAME: row + RUN}, spec, variables or {})
        run.wait_for_its_start()
        with hiding_waits():  # A spinner would draw over the command's last line.
            if is_terminal:
                run.attach_the_terminal()
            else:
                run.copy_output(with_input=is_piped)
            return run.exit_code()
    finally:
        with hiding_waits():
            run.delete()


def verbatim(words: Iterable[str]) -> list[str]:
    """Kubernetes would fill in `$(NAME)`, and make `$` of `$$`."""
    return [word.replace("$", "$$") for word in words]


def delete_ended(cluster: Kubernetes) -> None:
    """The pods whose `ops` was killed. The last minutes are left to those that still read."""
    for pod in filter(is_one_off, cluster.all(Pod)):
        ended = main_state(pod).terminated
        if ended and ended.finishedAt and ended.finishedAt < datetime.now(UTC) - _READING_TIME:
            cluster.delete(Pod, name_of(pod))


class OneOff:
    """One such pod, from its creation to its exit code. Methods raise OpsError."""

    def __init__(self, cluster: Kubernetes, name: str, container: str) -> None:
        self._cluster = cluster
        self._name = name
        self._log = ContainerLog(cluster, Pod(metadata=ObjectMeta(name=name)), container)
        self._attach = ("--namespace", NAMESPACE, "attach", name, "--stdin", "--quiet")
        self._said: set[str] = set()
        self._input_error = ""

    def create(self, labels: dict[str, str], spec: PodSpec, variables: Mapping[str, str]) -> None:
        """Create the pod, and a Secret with these variables."""
        about = ObjectMeta(name=self._name, labels=labels)
        if variables:
            self._cluster.create(Secret(metadata=about, stringData=dict(variables)))
            spec.containers[0].envFrom = [EnvFromSource(secretRef=SecretEnvSource(name=self._name))]
        # When a manager's answer is lost, the next one has the pod already.
        pod = Pod(metadata=about, spec=spec).to_dict()
        self._cluster.request("POST", path(Pod), pod, also_ok=(409,))
        if variables:  # So it goes with the pod, also when this process is killed.
            uid = uid_of(self._pod())
            owner = {"apiVersion": "v1", "kind": "Pod", "name": self._name, "uid": uid}
            self._cluster.patch(Secret, self._name, metadata={"ownerReferences": [owner]})

    def delete(self) -> None:
        try:
            for kind in (Pod, Secret):
                self._cluster.delete(kind, self._name)
        except OpsError:
            note(f"Its pod is left. To delete it: kubectl -n {NAMESPACE} delete pod {self._name}")

    def wait_for_its_start(self) -> None:
        began = time.monotonic()
        while not _has_started(pod := self._pod()):
            waited = time.monotonic() - began
            if waited > QUIET_SECONDS:
                self._note_once(f"Waiting for the pod {self._name} …")
            if waited > 5:
                events = self._cluster.all(Event, fields={"involvedObject.name": self._name})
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
            while not main_state(self._pod()).terminated:
                self._copy_log(follow="true")
                time.sleep(_EVERY)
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
                self._cluster.delete(Pod, self._name)

    def attach_the_terminal(self) -> None:
        """Print the log so far, and hand the terminal over to kubectl."""
        self._copy_log()
        errors = ""
        attached_by = datetime.now(UTC) + _ATTACH_TIME
        if main_state(self._pod()).running:
            note("(A prompt may be hidden: type your answer.)")
            with started_kubectl(self._cluster, *self._attach, "--tty") as kubectl:
                errors = sanitize(kubectl.communicate()[1].decode(errors="replace"))
        was_brief = datetime.now(UTC) < attached_by
        if not self._terminates_soon():
            raise OpsError(f"the terminal has lost the pod: {errors.strip()}", _UNKNOWN_END)
        if was_brief or re.search(_NEVER_CONNECTED, errors):
            self._copy_log()  # A line twice is better than a result that is missing.
        else:
            self._repeat_log(until=attached_by)

    def _repeat_log(self, until: datetime) -> None:
        """Print the lines that may have come before kubectl had connected."""
        with suppress(OpsError):
            for line in takewhile(lambda line: line.at < until, self._log.read()):
                self._note_once("(You may have missed these lines of its first seconds:)")
                _write(line.text)

    def exit_code(self) -> int:
        ended = filled(main_state(self._pod()).terminated)
        if ended.reason in ("StartError", "ContainerCannotRun"):
            what = f"the command cannot be started: {sanitize(short(ended.message or ''))}"
            raise OpsError(what, "name a program that the image has, by its whole path")
        if ended.reason == "OOMKilled":
            note("The command was killed: it needed more than the memory of its row.")
        return ended.exitCode

    def _pod(self) -> Pod:
        """Waits while the cluster is silent. Raises OpsError when its command has no end."""
        while True:
            try:
                pod = self._cluster.find(Pod, self._name)
                break
            except UnreachableError:
                self._note_once(f"The cluster does not answer. {self._name} goes on; so does this.")
                time.sleep(1)
        if pod and main_state(pod).terminated:
            return pod
        if not pod or is_terminating(pod):
            raise OpsError(f"the pod {self._name} was deleted, or its node is lost", _UNKNOWN_END)
        if status_of(pod).phase == "Failed":
            why = sanitize(status_of(pod).message or "an init container has failed")
            raise OpsError(f"the pod {self._name} has failed: {why}", _UNKNOWN_END)
        return pod

    def _terminates_soon(self) -> bool:
        """The kubelet reports the end of a container some seconds later."""
        limit = time.monotonic() + 20
        while not main_state(self._pod()).terminated and time.monotonic() < limit:
            time.sleep(_EVERY)
        return time.monotonic() < limit

    def _note_once(self, text: str) -> None:
        if text not in self._said:
            self._said.add(text)
            note(text)


def _has_started(pod: Pod) -> bool:
    return bool(main_state(pod).running or main_state(pod).terminated)


def _write(data: bytes) -> None:
    try:
        sys.stdout.buffer.write(data)
        sys.stdout.buffer.flush()
    except BrokenPipeError:  # `| head` must not end a change of the database half way.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        note("Nobody reads its output any more. The command goes on; Ctrl-C ends it.")
