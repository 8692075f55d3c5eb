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
from honeydue.clients.objects import is_true, name_of, status_of, uid_of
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


def _has_begun(pods: Sequence[Pod]) -> bool:
    return any(status_of(pod).phase != "Pending" for pod in pods)


def follow(
    cluster: Cluster,
    started: Job,
    title: str,
    *,
    is_under_way: Callable[[Sequence[Pod]], bool] = _has_begun,
    start_seconds: float = ROLLOUT_SECONDS,
) -> Iterator[Progress]:
    """Yield its progress once a second. The last one is that of its end.

    Raises OpsError when the Job is deleted, or when its pod cannot start: when it has failed for
    good, or has not been under way for `start_seconds`.
    """
    began = time.monotonic()
    worked_at = began
    while True:
        job = cluster.find(Job, name_of(started))
        if not job or uid_of(job) != uid_of(started):
            raise OpsError(f"the Job of {title} was deleted", AGAIN)
        pods = jobs.pods_of(cluster, job)
        yield Progress(job, pods, time.monotonic() - began)
        if jobs.has_ended(job):
            return
        if is_under_way(pods):
            worked_at = time.monotonic()
        if (idle := time.monotonic() - worked_at) > FAILURE_SECONDS:
            _require_start(cluster, job, pods, title, is_late=idle > start_seconds)
        time.sleep(1)


def _require_start(
    cluster: Cluster, job: Job, pods: Sequence[Pod], title: str, *, is_late: bool
) -> None:
    problem = next(iter(diagnose(Objects(pods=pods, events=cluster.all(Event)))), None)
    if is_late or (problem and problem.permanent):
        error = explain(cluster, f"{title} cannot start", problem)
        jobs.delete(cluster, job)  # It must not begin later.
        raise error if problem else OpsError(error.what, "ops status")
