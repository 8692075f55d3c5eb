"""Prints a line for each new pod that gets ready or ill, while `pulumi up` waits for them."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from threading import Event, Thread
from typing import Final

from pulumi.automation.events import EngineEvent

from honeydue.application.manifests import NAME
from honeydue.errors import OpsError
from honeydue.k3s.cluster import Cluster
from honeydue.kubernetes.client import Object, dig, is_true, name_of
from ops.cluster.diagnosis import KINDS, Finding, diagnose
from ops.cluster.logs import last_words, masking
from ops.pulumi.stack import Stack
from ops.pulumi.state import DEPLOYMENT
from ops.release import canary
from ops.terminal import Clock, say

_EVERY: Final = 3.0  # seconds
_SURE: Final = 30.0  # seconds for which a new pod must have failed for good


class Rollout:
    def __init__(self, stack: Stack, cluster: Cluster, clock: Clock, *, end_early: bool) -> None:
        self.begun: set[str] = set()
        """The Deployments that Pulumi has begun to change."""
        self.failed = ""
        """Why `up` was ended early."""
        self._stack, self._cluster, self._clock = stack, cluster, clock
        self._end_early = end_early
        self._old = {name_of(pod): _revision(pod) for pod in cluster.all("Pod")}
        self._failing_since: dict[str, float] = {}
        self._over = Event()

    def note(self, event: EngineEvent) -> None:
        step = event.resource_pre_event.metadata if event.resource_pre_event else None
        if step and step.op.value != "same":
            if step.type == DEPLOYMENT:
                self.begun.add(step.urn.rpartition("::")[2])
            elif step.urn.endswith("Command::release"):
                self._clock.say_once("the images are built, unless the registry has them")

    @contextmanager
    def watched(self, *, with_canary: bool = False) -> Iterator[None]:
        watcher = Thread(target=self._watch, daemon=True)
        watcher.start()
        if with_canary:  # its question may never be answered, so nobody waits for it
            Thread(target=self._ask, daemon=True).start()
        try:
            yield
        finally:
            self._over.set()
            watcher.join()
            if with_canary:
                canary.end_pause(self._cluster)

    def _watch(self) -> None:
        while not self._over.wait(_EVERY):
            if self.begun and not self.failed:
                with suppress(OpsError):  # an API server may restart, and Pulumi waits for it too
                    self._look()

    def _look(self) -> None:
        objects = self._cluster.get(*KINDS)
        new = [pod for pod in objects["Pod"] if _revision(pod) and name_of(pod) not in self._old]
        for pod in new:
            if is_true(pod, "Ready"):
                self._clock.say_once(f"{name_of(pod)} is ready")
        # This rollout has not caused the problems of an old revision.
        ours = [pod for pod in new if _revision(pod) not in self._old.values()]
        for problem in diagnose({**objects, "Pod": ours}):
            self._show(problem)
            if problem.permanent and self._end_early:
                since = self._failing_since.setdefault(problem.about, time.monotonic())
                if time.monotonic() - since >= _SURE:
                    self._end(f"{problem.about}: {problem.symptom}")

    def _show(self, problem: Finding) -> None:
        who = (problem.pods or [problem.about])[0]
        if self._clock.say_once(f"{who}: {problem.symptom}: {problem.cause}", "yellow"):
            mask = masking(self._cluster)
            for line in filter(None, last_words(self._cluster, who, mask) or [mask(problem.said)]):
                say(f"        | {line}")

    def _ask(self) -> None:
        with suppress(OpsError):
            if not canary.accepted(self._cluster, self._old.values(), self._over):
                self._end("you have sent the first new pod back")

    def _end(self, why: str) -> None:
        if not self.failed:  # at a second interrupt, Pulumi would not write down its state
            self.failed = why
            self._stack.interrupt()


def refuse_beside_a_lost_worker(cluster: Cluster) -> None:
    """A new worker waits until the old one has ended, and a lost node never says so."""
    lost = {name_of(node) for node in cluster.all("Node") if not is_true(node, "Ready")}
    for pod in cluster.all("Pod", labelSelector=f"{NAME}=worker"):
        if (node := pod["spec"].get("nodeName")) in lost:
            raise OpsError(
                f"{node} is not Ready and still has a pod of the worker, so no new one could start",
                "python -m ops status\n       If you cannot wait, and that server is off or gone: "
                f"kubectl -n honeydue delete pod {name_of(pod)} --force",
            )


def _revision(pod: Object) -> str:
    """Empty for a pod that belongs to no Deployment."""
    return str(dig(pod, "metadata", "labels", "pod-template-hash") or "")
