"""Simulates one pod in its own thread.

By default the pod runs nothing and is Ready immediately. The exceptions are images with an injected
fault (failures.py) and containers that are replaced by a local process (`Kubelets.programs`).

Init containers run in order, then the main container. Sidecars only appear in the pod's status.
"""

import base64
import contextlib
import hashlib
import math
import os
import signal
import subprocess
import threading
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from http import HTTPStatus
from itertools import chain, repeat
from pathlib import Path
from typing import Any, Final, Self

from rehearsal.cluster.clients import Api, Refused, Unreachable, now
from rehearsal.cluster.processes import is_responding
from rehearsal.home import Home
from rehearsal.kubelet.addresses import Kubelets, PodEndpoint, Program, Start, image_name
from rehearsal.kubelet.console import Console, stamped
from rehearsal.kubelet.failures import STATUSES, ImageFault, failure_of
from rehearsal.kubelet.invocation import localize, refresh_config_maps, resolve_container
from rehearsal.tools.system import dying_with_parent

Json = dict[str, Any]

BACK_OFF: Final = (1, 10, 20, 40, 80, 160)  # restart delays in seconds; 300 thereafter
CRASH_SECONDS: Final = 0.5  # how long a crashing container runs
POLL_SECONDS: Final = 0.2  # polling interval in seconds
STEADY_SECONDS: Final = 1  # the same for a ready process that is not expected to exit
SYNC_SECONDS: Final = 5  # between refreshes of mounted ConfigMaps; a real kubelet takes a minute
RETRY: Final = 0.3  # seconds before retrying a failed API request
GONE: Final = (HTTPStatus.NOT_FOUND, HTTPStatus.CONFLICT)  # the pod was deleted or replaced
_PROBE_FAILURE: Final = "probe failed: HTTP probe failed with statuscode: 503"


class _Terminates(Exception):  # noqa: N818 - control flow, not an error
    pass


@dataclass
class NodeFacts:
    """What a simulated pod needs to know about its node.

    `api` is replaced when the kubelet fails over to another API server.
    """

    name: str
    address: str  # on this machine
    host_ip: str  # in its private network
    api: Api
    folder: Path
    kubelets: Kubelets


@dataclass
class _Container:
    """A container's reported status."""

    spec: Json
    state: Json = field(default_factory=lambda: {"waiting": {"reason": "PodInitializing"}})
    last: Json = field(default_factory=dict)
    restarts: int = 0
    started: bool = False
    ready: bool = False
    image_id: str = ""

    def becomes(self, state: Json, *, started: bool = False, ready: bool = False) -> None:
        self.state, self.started, self.ready = state, started, ready

    def waits(self, reason: str, message: str) -> None:
        self.becomes({"waiting": {"reason": reason, "message": message}})

    def status(self) -> Json:
        return {
            "name": self.spec["name"], "image": self.spec["image"], "restartCount": self.restarts,
            "state": self.state, "lastState": self.last, "started": self.started,
            "ready": self.ready, "imageID": self.image_id,
        }  # fmt: skip


class Pod:
    def __init__(self, pod: Json, address: str, node: NodeFacts) -> None:
        self.pod = pod
        self.address = address
        about, spec, known = pod["metadata"], pod["spec"], pod.get("status") or {}
        self.path = path_of(about["namespace"], about["name"])
        self.folder: Path = node.folder / "pods" / str(about["uid"])
        self._node = node
        self._is_job = spec.get("restartPolicy", "Always") != "Always"
        self._first = [_Container(init) for init in spec.get("initContainers") or ()]
        self._beside = [_Container(container) for container in spec["containers"]]
        substitutes = node.kubelets.programs
        self._main = max(
            self._beside, key=lambda candidate: image_name(candidate.spec["image"]) in substitutes
        )
        for container in self._beside:
            container.image_id = _image_id(container.spec["image"], node.kubelets.home)
            if container is not self._main:
                container.becomes({"running": {"startedAt": now()}}, started=True, ready=True)
        if before := known.get("containerStatuses"):
            self._main.restarts = before[0]["restartCount"] + 1  # its node was off
        self._phase = "Pending"
        self._reported: Json = {}
        self._since = (False, "")  # whether it is Ready, and since when
        self._gone = False
        self._changed = threading.Event()
        self._process: subprocess.Popen[bytes] | None = None
        self.console: Console | None = None
        self.environment = {"PATH": os.environ.get("PATH", os.defpath)}
        """The environment variables of the local process that runs in place of the container."""
        self._paths: Mapping[str, str] = {}
        name = f"pod {about['name']}"
        self._thread = threading.Thread(target=self._main_loop, name=name, daemon=True)

    # --- public interface ---

    def start(self) -> Self:
        self._thread.start()
        return self

    def see(self, pod: Json) -> None:
        self.pod = pod
        self._changed.set()

    def vanish(self) -> None:
        """Stop without a grace period, because the pod object is gone or the node is off."""
        self._gone = True
        self._changed.set()

    def freeze(self, *, is_frozen: bool) -> None:
        if process := self._process:
            _signal(process, signal.SIGSTOP if is_frozen else signal.SIGCONT)

    def join(self) -> None:
        self._thread.join()

    def command(self, words: list[str]) -> list[str]:
        """Rewrite the paths in a `kubectl exec` command to local paths."""
        if not self._paths:  # No local process runs for this container.
            self._paths = resolve_container(
                self.pod, self._main.spec, self.address, self._data, self.folder
            ).paths
        return [localize(word, self._paths) for word in words]

    def log(self, name: str, *, previous: bool) -> tuple[Path, bool]:
        """Return the container's log file and whether it is still being written."""
        container = next(
            other for other in (*self._beside, *self._first) if other.spec["name"] == name
        )
        # During a restart backoff, the current instance is the one that has exited.
        attempt = container.restarts
        if previous and "waiting" not in container.state:
            attempt -= 1
        runs = "running" in container.state and not self._gone
        return self._log(container, attempt), runs

    # --- lifecycle ---

    def _main_loop(self) -> None:
        with contextlib.suppress(_Terminates):
            self._run_containers()
        self._end()

    def _run_containers(self) -> None:
        kubelets, image = self._node.kubelets, self._main.spec["image"]
        failure = failure_of(kubelets.home, image)
        name, digest = self.pod["metadata"]["name"], image.rpartition("@")[2]
        fake_status = STATUSES.get(failure.kind, 200)
        has_pages = image_name(image).endswith("-admin")
        kubelets.pods[self.address] = PodEndpoint(name, digest, fake_status, has_pages=has_pages)
        self.folder.mkdir(parents=True, exist_ok=True)
        if failure.kind == "pull-fails":
            why = f"{image}: not found"
            self._record_event("Warning", "Failed", f'Failed to pull image "{image}": {why}')
            self._main.waits("ImagePullBackOff", f'Back-off pulling image "{image}": {why}')
            self._wait()
        code = 0
        for container in (*self._first, self._main):
            if container.spec.get("restartPolicy") == "Always":  # Sidecars run nothing here.
                self._log(container, container.restarts).touch()
                container.becomes({"running": {"startedAt": now()}}, started=True, ready=True)
            elif not code:
                code = self._until_done(container, failure)
        self._phase = "Failed" if code else "Succeeded"
        self._wait()

    def _until_done(self, container: _Container, failure: ImageFault) -> int:
        """Run the container according to its restart policy and return the final exit code."""
        again = self.pod["spec"].get("restartPolicy", "Always")
        for pause in chain(BACK_OFF, repeat(300)):
            started_at = now()
            code = self._run(container, failure)
            ended = {"exitCode": code, "reason": "Error" if code else "Completed"}
            ended |= {"startedAt": started_at, "finishedAt": now()}
            if (message_file := self.folder / container.spec["name"]).is_file():
                ended["message"] = message_file.read_text()
            # Kubernetes reports a completed init container as ready.
            done = not code and container is not self._main
            container.becomes({"terminated": ended}, ready=done)
            if done or again == "Never" or (again == "OnFailure" and not code):
                break
            container.last = container.state
            if pause > 1:
                message = f"back-off {pause}s restarting failed container={container.spec['name']}"
                container.waits("CrashLoopBackOff", message)
            self._wait(pause)
            container.restarts += 1
        return code

    def _run(self, container: _Container, failure: ImageFault) -> int:
        """Run the container once and return its exit code."""
        programs = self._node.kubelets.programs
        by_name = programs.get(f"{self.pod['metadata']['namespace']}/{container.spec['name']}")
        start = by_name or programs.get(image_name(container.spec["image"]))
        is_helper = container is not self._main and image_name(container.spec["image"]) == "redis"
        if is_helper:  # Skip Redis init containers, which need a real pod network.
            self._log(container, container.restarts).touch()
            return 0
        program = self._start_process(container, start) if start else None
        if container is self._main:
            self._phase = "Running"
        runs = {"running": {"startedAt": now()}}
        container.becomes(runs)
        if not program:
            return self._simulate(container, failure, runs)
        assert self._process
        # The container stays ready once its probe has passed.
        probe = container.spec.get("readinessProbe") or {}
        if "httpGet" in probe:
            named = {
                port.get("name"): port["containerPort"] for port in container.spec.get("ports", ())
            }
            port, path = probe["httpGet"]["port"], probe["httpGet"]["path"]
            at = program.ports[named.get(port, port)]
            self._wait(probe.get("initialDelaySeconds", 0))
        synced = time.monotonic()
        while (code := self._process.poll()) is None:
            if time.monotonic() > synced + SYNC_SECONDS:
                synced = time.monotonic()
                with contextlib.suppress(LookupError, Unreachable, Refused):
                    refresh_config_maps(self.pod, container.spec, self._data, self.folder)
            if container.ready:
                ready = True
            elif "httpGet" in probe:
                ready = is_responding(*at, path)
            elif "exec" in probe:
                ready = self._succeeds(probe["exec"], 3)
            else:
                ready = True
            container.becomes(runs, started=True, ready=ready)
            self._wait(STEADY_SECONDS if ready and not self._is_job else POLL_SECONDS)
        self._process = None
        assert self.console
        self.console.end()
        return code if code >= 0 else 128 - code

    def _simulate(self, container: _Container, failure: ImageFault, runs: Json) -> int:
        log, spec = self._log(container, container.restarts), container.spec
        simulated = b"this container is simulated, so it writes no log and runs nothing"
        log.write_bytes(stamped(simulated + b" (for real containers: make rehearse IMAGES=1)\n"))
        match failure.kind:
            case "job-fails" if self._is_job:
                log.write_bytes(stamped(b'ERROR: relation "reminders" already exists\n'))
                return 1
            case "slow" if self._is_job:
                container.becomes(runs, started=True, ready=True)
                self._wait(failure.seconds)
            case "crashes":
                panic = b"panic: this commit crashes\n\ngoroutine 1 [running]:\nmain.main()\n"
                log.write_bytes(stamped(panic))
                self._wait(CRASH_SECONDS)
                return 1
            case "exits" if not self._is_job:
                container.becomes(runs, started=True, ready=True)
                self._wait(failure.seconds)
                log.write_bytes(stamped(b"fatal: this commit exits after a while\n"))
                return 1
            case "never-ready" if not self._is_job:
                self._record_event("Warning", "Unhealthy", f"Readiness {_PROBE_FAILURE}")
                container.becomes(runs, started=True)
                self._wait()
            case "slow":
                self._record_event("Warning", "Unhealthy", f"Startup {_PROBE_FAILURE}")
                probe = spec.get("startupProbe") or {}
                timeout = probe.get("failureThreshold", 3) * probe.get("periodSeconds", 10)
                self._wait(min(failure.seconds, timeout))
                if failure.seconds > timeout:
                    message = f"Container {spec['name']} failed startup probe, will be restarted"
                    self._record_event("Normal", "Killing", message)
                    return 128 + signal.SIGKILL
        if container is self._main and not self._is_job:
            container.becomes(runs, started=True, ready=True)
            self._wait()
        return 0

    def _start_process(self, container: _Container, start: Start) -> Program | None:
        """Start the local process that runs in place of the container.

        Retry until the ConfigMaps and Secrets that the container references can be read.
        """
        while True:
            try:
                resolved = resolve_container(
                    self.pod, container.spec, self.address, self._data, self.folder
                )
                program = start(resolved, self._node.kubelets)
                break
            except (LookupError, Unreachable, Refused) as error:
                # The Node authorizer may also learn of the pod slightly later than the kubelet.
                container.waits("CreateContainerConfigError", str(error))
                self._wait(RETRY)
        if not program:
            return None
        kubelets = self._node.kubelets
        self._paths = resolved.paths
        name = self.pod["metadata"]["name"]
        kubelets.pods[self.address] = PodEndpoint(
            name, container.spec["image"], ports=program.ports
        )
        self.environment |= {**resolved.environment, **program.environment}
        self.console = console = Console(self._log(container, container.restarts), container.spec)
        streams: dict[str, Any] = console.streams
        command = program.command
        if console.is_terminal:
            command = ["setsid", "--ctty", *command]
        self._process = subprocess.Popen(
            dying_with_parent(command), env=self.environment, cwd=self.folder,
            start_new_session=not console.is_terminal, **streams,
        )  # fmt: skip
        console.begin()
        return program

    def _succeeds(self, action: Json, seconds: float) -> bool:
        """Run a probe or hook command and return whether it succeeded."""
        command = ["timeout", "--signal=KILL", str(seconds), *self.command(action["command"])]
        done = subprocess.run(command, env=self.environment, capture_output=True, check=False)
        return done.returncode == 0

    def _end(self) -> None:
        """Terminate the pod: preStop hook, SIGTERM, then SIGKILL after any grace period."""
        grace = 0.0 if self._gone else float(self.pod["metadata"]["deletionGracePeriodSeconds"])
        if process := self._process:
            limit = time.monotonic() + grace
            hook = self._main.spec.get("lifecycle", {}).get("preStop", {}) if grace else {}
            if "exec" in hook:
                self._succeeds(hook["exec"], grace)
            until = time.monotonic() + min(hook.get("sleep", {}).get("seconds", 0), grace)
            while not self._gone and time.monotonic() < until:
                time.sleep(POLL_SECONDS)
            _signal(process, signal.SIGTERM)
            while process.poll() is None and not self._gone and time.monotonic() < limit:
                time.sleep(POLL_SECONDS)
            _signal(process, signal.SIGKILL)
            process.wait()
            assert self.console
            self.console.end()
        if self._phase not in ("Succeeded", "Failed"):
            self._phase = "Succeeded"  # The Job controller waits for a terminal phase.
        self._main.ready = False
        once = {"gracePeriodSeconds": 0, "preconditions": {"uid": self.pod["metadata"]["uid"]}}
        while not self._gone:
            with contextlib.suppress(Unreachable, Refused):
                if self._report():
                    self._node.api.call("DELETE", self.path, once)
                    return
            self._changed.wait(RETRY)

    def _wait(self, seconds: float = math.inf) -> None:
        """Sleep for `seconds` while keeping the pod's status up to date in the API server.

        Raises _Terminates if the pod is deleted or its node is powered off.
        """
        until = time.monotonic() + seconds
        while True:
            self._changed.clear()
            if self._gone or "deletionTimestamp" in self.pod["metadata"]:
                raise _Terminates
            timeout = threading.TIMEOUT_MAX if self._report() else RETRY
            left = until - time.monotonic()
            if left <= 0:
                return
            self._changed.wait(min(left, timeout))

    # --- status and events ---

    def _report(self) -> bool:
        """Send the pod's status to the API server if it has changed. Return False on failure.

        An unchanged status is sent again if the API server shows a different Ready condition. That
        happens after a node was unreachable, because Kubernetes then marks its pods as not ready.
        """
        ready = self._main.ready
        if self._since[0] != ready or not self._since[1]:
            self._since = ready, now()
        # Use None to clear a field. A patch that omits it would keep the old value.
        why = None if ready else f"containers with unready status: [{self._main.spec['name']}]"
        condition = {
            "type": "Ready", "status": str(ready), "lastTransitionTime": self._since[1],
            "reason": None if ready else "ContainersNotReady", "message": why,
        }  # fmt: skip
        status = {
            "phase": self._phase,
            "conditions": [condition],
            "podIP": self.address,
            "podIPs": [{"ip": self.address}],
            "initContainerStatuses": [init.status() for init in self._first],
            "containerStatuses": [container.status() for container in self._beside],
        }
        known = (self.pod.get("status") or {}).get("conditions") or ()
        reported = {entry["type"]: entry["status"] for entry in known}.get("Ready")
        if status == self._reported and reported == str(ready):
            return True
        body = {"metadata": {"uid": self.pod["metadata"]["uid"]}, "status": status}
        strategic = "application/strategic-merge-patch+json"
        try:
            self.pod = self._node.api.call("PATCH", f"{self.path}/status", body, strategic)
        except Unreachable:
            return False
        except Refused as refusal:
            self._gone = refusal.status in GONE
            return False
        self._reported = status
        return True

    def _record_event(self, kind: str, reason: str, message: str) -> None:
        """Record a Kubernetes Event for the pod."""
        about, at = self.pod["metadata"], now()
        whose = {key: about[key] for key in ("name", "namespace", "uid")}
        event = {
            "metadata": {"name": f"{about['name']}.{time.time_ns():x}"},
            "involvedObject": {"apiVersion": "v1", "kind": "Pod", **whose},
            "type": kind, "reason": reason, "message": message,
            "count": 1, "firstTimestamp": at, "lastTimestamp": at,
            "source": {"component": "kubelet", "host": self._node.name},
        }  # fmt: skip
        with contextlib.suppress(Unreachable, Refused):
            self._node.api.create(f"/api/v1/namespaces/{about['namespace']}/events", event)

    # --- files ---

    def _log(self, container: _Container, attempt: int) -> Path:
        return self.folder / f"{container.spec['name']}.{attempt}.log"

    def _data(self, kind: str, name: str) -> dict[str, bytes]:
        """Return the data of a ConfigMap or Secret in the pod's namespace.

        Raises LookupError if the object does not exist.
        """
        namespace = self.pod["metadata"]["namespace"]
        source = self._node.api.get(f"/api/v1/namespaces/{namespace}/{kind.lower()}s/{name}")
        if source is None:
            raise LookupError(f'{kind.lower()} "{name}" not found')
        decode = base64.b64decode if kind == "Secret" else str.encode
        return {key: decode(value) for key, value in (source.get("data") or {}).items()}


def _image_id(image: str, home: Home) -> str:
    """Return the image reference with a digest, resolving tags in the fake registry."""
    if "@" in image:
        return image
    name, _, tag = image.rpartition(":")
    known = home.clouds / "images" / image_name(image) / tag
    if known.is_file():
        return f"{name}@{known.read_text()}"
    return f"{name}@sha256:{hashlib.sha256(image.encode()).hexdigest()}"


def path_of(namespace: str, name: str) -> str:
    return f"/api/v1/namespaces/{namespace}/pods/{name}"


def _signal(process: subprocess.Popen[bytes], number: signal.Signals) -> None:
    """Send a signal to the whole process group."""
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, number)
