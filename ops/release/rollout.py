"""Reports each new pod that becomes ready or unhealthy, while `pulumi up` waits for them."""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from threading import Event, Thread
from typing import Final

from pulumi.automation.events import EngineEvent

from honeydue.clients.cluster import Cluster
from honeydue.clients.diagnosis import KINDS, Finding, diagnose
from honeydue.clients.jobs import label_of
from honeydue.clients.kubernetes import NAME, Object, condition, dig, is_true, name_of
from honeydue.clients.log_lines import last_log_lines, masking
from honeydue.config.services import PRE_DEPLOY
from honeydue.errors import OpsError
from ops.cluster import drift
from ops.pulumi.stack import Stack
from ops.pulumi.state import DEPLOYMENT, JOB
from ops.release import canary
from ops.terminal import Clock, say

_POLL_SECONDS: Final = 3.0  # seconds
_FAILURE_GRACE_SECONDS: Final = 30.0  # seconds for which a new pod must have failed for good
_DEADLINE_EXCEEDED: Final = "ProgressDeadlineExceeded"


class Rollout:
    """Watches one `pulumi up`. `fail_fast`: it is interrupted when a new pod fails for good."""

    def __init__(self, stack: Stack, cluster: Cluster, clock: Clock, *, fail_fast: bool) -> None:
        self.begun: set[str] = set()
        """The Deployments that Pulumi has begun to change."""
        self.began_pre_deploy = False
        self.failed = ""
        """Why `up` was ended early."""
        self.failed_singleton = ""
        """Its name, when that was the reason. It has no old pod that goes on."""
        self._stack, self._cluster, self._clock = stack, cluster, clock
        self._fail_fast = fail_fast
        self._old = {name_of(pod): _revision(pod) for pod in cluster.all("Pod")}
        self._failing_since: dict[str, float] = {}
        self._restored: set[str] = set()
        self._done = Event()

    def on_event(self, event: EngineEvent) -> None:
        step = event.resource_pre_event.metadata if event.resource_pre_event else None
        if step and step.op.value != "same":
            if step.type == DEPLOYMENT:
                self.begun.add(step.urn.rpartition("::")[2])
            elif step.type == JOB and step.op.value in ("create", "create-replacement"):
                self.began_pre_deploy = True
                row = step.urn.rpartition("::workloads-")[2].removesuffix(PRE_DEPLOY)
                self._clock.say_once(f"preDeploy of {row} runs")
            elif "Command::release" in step.urn and step.op.value != "delete":
                self._clock.say_once("the images are built, unless the registry has them")

    @contextmanager
    def watched(self, *, canary_of: str = "") -> Iterator[None]:
        """`canary_of`: the Deployment whose rollout stops after its first new pod."""
        watcher = Thread(target=self._watch, daemon=True)
        watcher.start()
        if canary_of:  # its question may never be answered, so nobody waits for it
            Thread(target=self._confirm_canary, args=(canary_of,), daemon=True).start()
        try:
            yield
        finally:
            self._done.set()
            watcher.join()
            if canary_of:
                canary.end_pause(self._cluster, canary_of)

    def revert_drift(self) -> None:
        """After `pulumi up`, which changes only what differs from its state: restores the other
        objects that differ in the cluster, and waits for their pods. Raises OpsError."""
        drifts = drift.compare(self._stack, self._cluster)
        for drifted in drifts:
            self._clock.say_once(
                f"{drifted.name} is {'restored' if drifted.manifest else 'deleted'}"
            )
            self._stack.changes.append(drifted.name)
            drift.restore(self._cluster, drifted)
        self._wait_for(
            {
                drifted.name
                for drifted in drifts
                if drifted.kind == "Deployment" and drifted.manifest
            }
        )
        if drifts and (left := drift.compare(self._stack, self._cluster)):
            what = f"something in the cluster changes {left[0].name} again: {left[0]}"
            raise OpsError(what, "ops status")

    def prepare(self, drifts: Sequence[drift.Drift]) -> None:
        """Before `pulumi up`."""
        self._stack.changes += [drifted.name for drifted in drifts]
        self._restored |= {
            drifted.name for drifted in drifts if drifted.kind == "Deployment" and drifted.manifest
        }
        drift.prepare(self._cluster, drifts)

    def _wait_for(self, names: set[str]) -> None:
        """As `kubectl rollout status`, also for what `prepare` has created."""
        self.begun |= (names := names | self._restored)
        began = time.monotonic()
        while names and not self.failed:
            deployments = [
                live for live in self._cluster.all("Deployment") if name_of(live) in names
            ]
            for live in deployments:
                is_seen = (
                    dig(live, "status", "observedGeneration") == live["metadata"]["generation"]
                )
                gave_up = (
                    is_seen and condition(live, "Progressing").get("reason") == _DEADLINE_EXCEEDED
                )
                # Kubernetes has no deadline for more replicas of the same template.
                is_late = time.monotonic() - began > live["spec"]["progressDeadlineSeconds"]
                if gave_up or (is_late and not _is_rolling(live) and not _is_rolled_out(live)):
                    self.failed = f"{name_of(live)}: its new pods do not get ready"
            if names := {name_of(live) for live in deployments if not _is_rolled_out(live)}:
                time.sleep(0.5)
        if self.failed:
            raise OpsError(self.failed)

    def _watch(self) -> None:
        while not self._done.wait(_POLL_SECONDS):
            if (self.begun or self.began_pre_deploy) and not self.failed:
                with suppress(OpsError):  # an API server may restart, and Pulumi waits for it too
                    self._poll_pods()

    def _poll_pods(self) -> None:
        objects = self._cluster.get(*KINDS)
        new = [pod for pod in objects["Pod"] if name_of(pod) not in self._old]
        for pod in new:
            if _revision(pod) and is_true(pod, "Ready"):
                self._clock.say_once(f"{name_of(pod)} is ready")
        # This rollout has not caused the problems of an old revision, or of a scheduled job.
        ours = [pod for pod in new if _revision(pod) not in ("", *self._old.values())]
        ours += [pod for pod in new if label_of(pod).endswith(PRE_DEPLOY)]
        for problem in diagnose({**objects, "Pod": ours}):
            self._show(problem)
            if problem.permanent and self._fail_fast:
                since = self._failing_since.setdefault(problem.about, time.monotonic())
                if time.monotonic() - since >= _FAILURE_GRACE_SECONDS:
                    if problem.about in _singletons(objects["Deployment"]):
                        self.failed_singleton = problem.about
                    self._abort(f"{problem.about}: {problem.symptom}")

    def _show(self, problem: Finding) -> None:
        who = (problem.pods or [problem.about])[0]
        if self._clock.say_once(f"{who}: {problem.symptom}: {problem.cause}", "yellow"):
            mask = masking(self._cluster)
            for line in filter(
                None, last_log_lines(self._cluster, who, mask) or [mask(problem.message)]
            ):
                say(f"        | {line}")

    def _confirm_canary(self, name: str) -> None:
        try:
            if not canary.accepted(self._cluster, name, self._old.values(), self._done):
                self._abort("you rejected the canary")
        except OpsError as error:  # Else it would stay paused, or go on unasked.
            if not self._done.is_set():
                self._abort(f"the canary could not be watched: {error.what}")

    def _abort(self, why: str) -> None:
        if not self.failed:  # at a second interrupt, Pulumi would not write down its state
            self.failed = why
            self._stack.interrupt()


def require_no_singleton_on_lost_node(cluster: Cluster) -> None:
    """Its new pod waits until the old one has terminated, and a lost node never says so."""
    lost = {name_of(node) for node in cluster.all("Node") if not is_true(node, "Ready")}
    for name in _singletons(cluster.all("Deployment")) if lost else ():
        for pod in cluster.all("Pod", labelSelector=f"{NAME}={name}"):
            if (node := pod["spec"].get("nodeName")) in lost:
                raise OpsError(
                    f"{node} is not Ready and still has a pod of {name}, so no new one could start",
                    "ops status\n       If you cannot wait, and that server is off or "
                    f"gone: kubectl -n honeydue delete pod {name_of(pod)} --force",
                )


def _is_rolled_out(deployment: Object) -> bool:
    status = deployment.get("status") or {}
    counts = {status.get(key, 0) for key in ("replicas", "updatedReplicas", "availableReplicas")}
    is_seen = status.get("observedGeneration") == deployment["metadata"]["generation"]
    return is_seen and counts == {deployment["spec"]["replicas"]}


def _is_rolling(deployment: Object) -> bool:
    """True while Kubernetes' own deadline runs."""
    return bool(condition(deployment, "Progressing").get("reason") == "ReplicaSetUpdated")


def _singletons(deployments: Iterable[Object]) -> list[str]:
    return [name_of(d) for d in deployments if dig(d, "spec", "strategy", "type") == "Recreate"]


def _revision(pod: Object) -> str:
    """Empty for a pod that belongs to no Deployment."""
    return str(dig(pod, "metadata", "labels", "pod-template-hash") or "")
