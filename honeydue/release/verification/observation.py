"""Verifies a release by testing a canary pod, and by watching new pods for crashes and errors.

The rules are in honeydue/health/. This module collects their inputs, and times the observation.
"""

from __future__ import annotations

import math
import time
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from threading import Lock
from typing import Final

import pulumi
from lightkube.models.core_v1 import PodSpec
from lightkube.resources.apps_v1 import Deployment
from lightkube.resources.core_v1 import Pod

from honeydue import commands, health
from honeydue.application import rollout
from honeydue.clients import traffic
from honeydue.clients.cluster import Cluster
from honeydue.clients.diagnosis import is_in_canary
from honeydue.clients.objects import filled, has_ended, is_terminating, is_true, label, uid_of
from honeydue.clients.waiting import Report
from honeydue.errors import OpsError, UnreachableError
from honeydue.health import Counts
from honeydue.release.planning.plan import Plan
from honeydue.release.verification import canary, evidence

BASELINE_SECONDS: Final = 300
POLL_SECONDS: Final = 1


@dataclass
class _Observation:
    """The pods of one service that are being watched for crashes and errors during a deploy."""

    template: PodSpec | None
    has_new_pods: bool = True
    """If False, only the error rate is checked, not restarts or readiness."""
    pods: list[Pod] = field(default_factory=list)
    since: float | None = None
    """The monotonic time at which the first pod was seen ready."""
    exits: dict[str, int] = field(default_factory=dict)
    """Maps each pod's UID to how often its containers had exited when it was first seen ready."""


class Verification:
    """Watches a deploy's new pods. Methods raise OpsError if pods fail or HTTP errors rise."""

    def __init__(self, cluster: Cluster, plan: Plan) -> None:
        self.baseline: Mapping[str, Counts] = {}
        """Service → its requests in the minutes before the release."""
        self._cluster = cluster
        self._plan = plan
        self._period = plan.verify_seconds
        self._observations: dict[str, _Observation] = {}
        self._earlier_pods: set[str] = set()
        self._changed = {job.name for job in plan.migrations}
        self._evidence: Path | None = None
        self._lock = Lock()
        self._checked_at = 0.0

    def start(self, report: Report) -> None:
        """Prepare to verify a deploy. Call this before the other methods.

        Remove any canary pod that an interrupted deploy left behind, and measure each public
        service's current error rate, with which its new pods will be compared.
        """
        plan = self._plan
        # A deploy that recorded its own failure has already saved its pods' logs and events.
        is_saved = plan.history.unfinished and plan.history.revisions[-1].status == "failed"
        is_suspect = plan.is_rollback or plan.history.unfinished
        reason = f"Saved before revision {plan.history.next_number} replaced these pods."
        if is_suspect and not is_saved and (file := self._save({*plan.restarts}, reason)):
            pulumi.log.warn(f"The logs and events of the replaced pods are saved in {file}")
        for deployment in self._cluster.all(Deployment) if plan.history.unfinished else ():
            if is_in_canary(deployment):
                report(f"{label(deployment)}: removing the canary of the interrupted run")
                canary.abort(self._cluster, label(deployment))
        if self._period:
            self._measure_baseline()

    def _measure_baseline(self) -> None:
        pods = [pod for pod in self._cluster.all(Pod) if not is_terminating(pod)]
        self._earlier_pods = {*map(uid_of, pods)}
        logged = traffic.read(self._cluster, BASELINE_SECONDS).requests
        measured = {}
        for name in self._public_services:
            own = traffic.served_by([pod for pod in pods if label(pod) == name], logged)
            measured[name] = health.baseline(own, datetime.now(UTC))
        self.baseline = self._plan.baseline(measured)

    # During the rollouts

    def roll_out(self, name: str, report: Report) -> Deployment:
        """Wait for a Deployment's rollout, including any canary, and return the Deployment.

        Its new pods continue to be watched for failures until `finish` returns.
        """
        self._changed.add(name)
        if self._period and name in self._plan.settings.services:
            self._observations[name] = _Observation(self._template(name))
        if self._plan.canary == name and canary.is_possible(self._cluster, name):
            self._run_canary(name, report)
        return rollout.wait(self._cluster, name, report, self._check_regularly)

    def _run_canary(self, name: str, report: Report) -> None:
        try:
            canary.run(self._cluster, name, self._period, report, self._check_regularly)
        except OpsError as error:
            self.save_evidence(error.what)
            outcome = "The old pods could not be restored."
            with suppress(OpsError):
                if self._template(name) != self._observations[name].template:
                    outcome = "The manual change was kept, and the rollout is still paused."
                elif canary.abort(self._cluster, name):
                    outcome = f"The new pod was removed, and the old pods of {name} are serving."
            error.what += f"\n  {outcome}"
            raise

    def _template(self, name: str) -> PodSpec | None:
        return filled(self._cluster.get(Deployment, name).spec).template.spec

    def _check_regularly(self) -> None:
        """Check all watched pods for failures, at most once per POLL_SECONDS across all threads."""
        with self._lock, suppress(UnreachableError):
            if time.monotonic() - self._checked_at >= POLL_SECONDS:
                self._check_pods()
                self._checked_at = time.monotonic()

    def _check_pods(self) -> None:
        for name, observation in [*self._observations.items()]:
            observation.pods, _ = rollout.new_and_old_pods(self._cluster, name)
            if self._template(name) != observation.template:
                raise OpsError(f"{name} was changed manually while its pods were being verified")
            for pod in observation.pods if observation.has_new_pods else ():
                if is_true(pod, "Ready"):
                    observation.since = observation.since or time.monotonic()
                    observation.exits.setdefault(uid_of(pod), health.exit_count(pod.to_dict()))
                earlier = observation.exits.get(uid_of(pod))
                if earlier is not None and (failure := health.pod_failure(pod.to_dict(), earlier)):
                    what = f"{name}: a new pod {failure} during the observation"
                    raise evidence.explain(self._cluster, what, [pod])

    # After the smoke test

    def finish(self, report: Report) -> str:
        """Keep watching each service's new pods until the verification period has elapsed.

        Return a one-line description of the result, for the release history.
        """
        if not self._period:
            return "Verification was skipped" if self._plan.deploys else ""
        self._choose_services()
        if not self._observations:
            return "This revision needed no new pods, so there were none to monitor"
        while (left := self._seconds_left()) > 0:
            names = ", ".join(self._observations)
            report(f"observing {names} for at most {math.ceil(left / 10) * 10} more seconds")
            time.sleep(min(POLL_SECONDS, left))
            self._check_regularly()
        self._check_pods()
        results = "; ".join(f"{name}: {self._judge(name)}" for name in self._observations)
        return f"Observed for {self._period} s: {results}"

    def _choose_services(self) -> None:
        """Select the services to watch for failures.

        These are the services with new pods and, after a database migration, all public services.
        """
        self._check_pods()
        self._observations = {n: one for n, one in self._observations.items() if self._is_new(one)}
        if self._plan.affects_the_schema:
            # The migration finished before the first rollout began.
            starts = filter(None, (one.since for one in self._observations.values()))
            since = min(starts, default=time.monotonic())
            for name in self._public_services:
                kept = _Observation(self._template(name), since=since, has_new_pods=False)
                self._observations.setdefault(name, kept)

    @property
    def _public_services(self) -> list[str]:
        return [name for name, service in self._plan.settings.services.items() if service.hosts]

    def _is_new(self, observation: _Observation) -> bool:
        """Return True if the service has new pods, which must be watched for failures.

        A pod is new if it was created during this Pulumi run. If the deploy changes the
        application's images or settings, every pod in `observation` is treated as new.
        """
        kept = set() if self._plan.changes_the_release else self._earlier_pods
        return any(uid_of(pod) not in kept for pod in observation.pods)

    def _seconds_left(self) -> float:
        latest = max(observation.since or 0 for observation in self._observations.values())
        return latest + self._period - time.monotonic()

    def _judge(self, name: str) -> str:
        observation = self._observations[name]
        pods = [pod for pod in observation.pods if not has_ended(pod)]
        if observation.has_new_pods:
            self._require_ready(name, pods)
        if name not in self._public_services:
            return "no restarts"
        return self._judge_traffic(name, pods, time.monotonic() - filled(observation.since))

    def _require_ready(self, name: str, pods: list[Pod]) -> None:
        if not pods:
            raise OpsError(f"{name}: its new pods were removed while they were being verified")
        if unready := [pod for pod in pods if not is_true(pod, "Ready")]:
            probe = rollout.probe_failure(self._cluster, unready)
            what = f"{name}: a new pod is no longer ready\n  {probe}".strip()
            raise evidence.explain(self._cluster, what, unready)

    def _judge_traffic(self, name: str, pods: list[Pod], seconds: float) -> str:
        log = traffic.read(self._cluster, seconds)
        requests = traffic.served_by(pods, log.requests)
        counts = Counts.of(requests)
        before = self.baseline.get(name, Counts())
        if health.errors_have_risen(requests, before):
            what = f"{name}: errors have risen to {counts}, from {before} before the release"
            raise evidence.explain(self._cluster, what, pods, requests)
        if health.users_get_errors(counts):
            status = commands.ops("status")
            pulumi.log.warn(
                f"{name} had {counts}. The error rate shows no sustained increase, so this does "
                f"not fail the deploy. To check it: {status}"
            )
        if not log.is_complete:
            return f"{counts}, but not every access log could be read"
        return health.describe_traffic(counts)

    # After a failure

    def save_evidence(self, reason: str) -> Path | None:
        """Save the logs and events of the changed workloads to a file, and return its path.

        If a file was already saved during this deploy, return that file's path instead.
        """
        self._evidence = self._evidence or self._save({*self._changed}, reason)
        return self._evidence

    def _save(self, names: set[str], reason: str) -> Path | None:
        with suppress(OpsError, OSError):  # A full disk must not prevent a rollback.
            return evidence.save(self._cluster, self._plan.settings.stack, names, reason)
        return None
