"""Reports problems of new pods while `pulumi up` still waits for them.

Pulumi itself only says how many pods are ready. Kubernetes' events say why a pod is not.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Iterable
from contextlib import suppress
from types import TracebackType
from typing import Final, Self

from pulumi.automation.events import EngineEvent

from honeydue.errors import OpsError
from ops.common import canary, diagnosis
from ops.common.cluster import Cluster, Object, dig
from ops.common.stack import Stack
from ops.common.terminal import paint

DEPLOYMENT: Final = "kubernetes:apps/v1:Deployment"
_EVERY: Final = 5.0  # seconds
_SURE: Final = 30.0  # seconds for which a new pod must have failed for good


class Rollout:
    """`begun`: the Deployments that Pulumi has begun to change. `failed`: why it was ended early,
    which happens only with `end_early` or `canary`."""

    def __init__(self, stack: Stack, *, end_early: bool = False, canary: bool = False) -> None:
        self.begun: set[str] = set()
        self.failed = ""
        self._stack = stack
        self._end_early = end_early
        self._canary = canary
        self._since: dict[str, float] = {}  # service → when a new pod of it had failed for good
        self._first = threading.Event()  # a Deployment is changed
        self._over = threading.Event()
        self._thread = threading.Thread(target=self._watch, daemon=True)

    def note(self, event: EngineEvent) -> None:
        step = event.resource_pre_event.metadata if event.resource_pre_event else None
        if step and step.type == DEPLOYMENT and step.op.value != "same":
            self.begun.add(step.urn.rpartition("::")[2])
            self._first.set()

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._over.set()
        self._first.set()
        self._thread.join()

    def _watch(self) -> None:
        old = self._templates() if self._end_early else None
        self._first.wait()
        said: set[str] = set()
        # An API server that restarts ends nothing: Pulumi waits for it too.
        with suppress(OpsError), Cluster.open(self._stack) as cluster:
            if self._canary and old:
                threading.Thread(target=self._ask, args=(old,), daemon=True).start()
            while not self._over.wait(_EVERY):
                with suppress(OpsError):
                    objects = cluster.get(*diagnosis.KINDS)
                    for each in diagnosis.diagnose(objects):
                        line = f"  {each.about}: {each.symptom}: {each.cause}"
                        if line not in said:
                            said.add(line)
                            print(paint(line, "yellow"))
                    if old is not None and not self.failed:
                        objects["Pod"] = [e for e in objects["Pod"] if _template(e) not in old]
                        self._end(diagnosis.diagnose(objects))

    def _templates(self) -> set[str] | None:
        """The revisions of the old pods. This rollout did not cause their problems."""
        with suppress(OpsError), Cluster.open(self._stack) as cluster:
            return {_template(pod) for pod in cluster.get("pods")["Pod"]}
        return None

    def _ask(self, old: set[str]) -> None:
        """Lets the operator compare the first new pod with the old ones."""
        with suppress(OpsError), Cluster.open(self._stack) as cluster:
            if not canary.accepted(cluster, old, self._over):
                self.failed = "you have sent the first new pod back"
                self._stack.interrupt()

    def _end(self, findings: Iterable[diagnosis.Finding]) -> None:
        """Ends `pulumi up` when a new pod will never be ready."""
        for each in findings:
            if each.permanent:
                since = self._since.setdefault(each.about, time.monotonic())
                if time.monotonic() - since >= _SURE:
                    self.failed = f"{each.about}: {each.symptom}: {each.cause}"
                    print(paint("  Waiting does not help, so this ends the rollout.", "yellow"))
                    self._stack.interrupt()
                    return


def _template(pod: Object) -> str:
    """Which revision of its Deployment it belongs to."""
    return str(dig(pod, "metadata", "labels", "pod-template-hash"))
