"""Follows a Job to its end: a migration, a backup, a restore, or the test of a backup."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from lightkube.resources.batch_v1 import Job
from lightkube.resources.core_v1 import Event, Pod

from honeydue.application.rollout import FAILURE_SECONDS, explain
from honeydue.clients import jobs
from honeydue.clients.cluster import Cluster
from honeydue.clients.diagnosis import Objects, diagnose
from honeydue.clients.objects import (
    container_statuses,
    is_true,
    name_of,
    state_of,
    status_of,
    uid_of,
)
from honeydue.config.timeouts import ROLLOUT_SECONDS
from honeydue.errors import OpsError

AGAIN: Final = "correct that, then run the same again"


@dataclass(frozen=True)
class Progress:
    """A Job at one moment. `seconds`: how long it has been followed."""

    job: Job
    pods: Sequence[Pod]
    seconds: float

    @property
    def has_failed(self) -> bool:
        return is_true(self.job, "Failed")


def follow(
    cluster: Cluster, started: Job, title: str, is_queued: Callable[[], bool] = lambda: False
) -> Iterator[Progress]:
    """Yield its progress once a second. The last one is that of its end.

    Raises OpsError when the Job is deleted, or when its pod cannot start. `is_queued` says whether
    a Job without a pod waits for its turn.
    """
    began = worked_at = time.monotonic()
    while True:
        job = cluster.find(Job, name_of(started))
        if not job or uid_of(job) != uid_of(started):
            raise OpsError(f"the Job of {title} was deleted", AGAIN)
        pods = jobs.pods_of(cluster, job)
        yield Progress(job, pods, time.monotonic() - began)
        if jobs.has_ended(job):
            return
        if any(map(_works, pods)) or (not pods and is_queued()):
            worked_at = time.monotonic()
        _require_start(cluster, Progress(job, pods, time.monotonic() - worked_at), title)
        time.sleep(1)


def _works(pod: Pod) -> bool:
    """A pod is Pending while its init containers work."""
    is_running = any(state_of(container).running for container in container_statuses(pod))
    return is_running or status_of(pod).phase != "Pending"


def _require_start(cluster: Cluster, idle: Progress, title: str) -> None:
    if idle.seconds <= FAILURE_SECONDS:
        return
    findings = diagnose(Objects(pods=idle.pods, events=cluster.all(Event)))
    problem = next(iter(findings), None)
    if idle.seconds > ROLLOUT_SECONDS or (problem and problem.permanent):
        error = explain(cluster, f"{title} cannot start", problem)
        jobs.delete(cluster, idle.job)  # It must not begin later.
        raise error
