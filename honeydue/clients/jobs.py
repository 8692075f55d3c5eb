"""Jobs in the cluster: whether one runs, how it ended, and when it may be deleted."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence

from lightkube.resources.batch_v1 import Job
from lightkube.resources.core_v1 import Pod

from honeydue.clients.kubernetes import NAMESPACE, Kubernetes
from honeydue.clients.objects import is_true, label, main_state, name_of, status_of, uid_of
from honeydue.clients.waiting import wait_until
from honeydue.config.services import PRE_DEPLOY


def has_ended(job: Job) -> bool:
    return is_true(job, "Complete") or is_true(job, "Failed")


def pods_of(cluster: Kubernetes, job: Job) -> list[Pod]:
    return cluster.all(Pod, labels={"batch.kubernetes.io/controller-uid": uid_of(job)})


def delete(cluster: Kubernetes, job: Job) -> None:
    """Delete it with its pods. A newer Job of the same name stays."""
    cluster.delete(Job, name_of(job), uid=uid_of(job))


def outcome(pods: Sequence[Pod], mask: Callable[[str], str]) -> str:
    """Say how the pods of a failed Job ended: `failed with exit code 1`."""
    for pod in pods:
        if ended := main_state(pod).terminated:
            reason = ended.message or ended.reason
            why = f" ({mask(reason)})" if reason and reason != "Error" else ""
            return f"failed with exit code {ended.exitCode}{why}"
    return "did not run to its end"


def pre_deploy_jobs(cluster: Kubernetes) -> list[Job]:
    """Return the Jobs of every `preDeploy`."""
    return [job for job in cluster.all(Job) if label(job).endswith(PRE_DEPLOY)]


def wait_for_pre_deploy(cluster: Kubernetes, say: Callable[[str], None]) -> None:
    """Return when no `preDeploy` runs.

    There is no timeout, because only the operator may end a migration. A Job whose command has not
    begun, for example because its image is missing, is deleted: it must not begin later.
    """

    def running() -> list[str]:
        lines = []
        for job in pre_deploy_jobs(cluster):
            if has_ended(job):
                continue
            if all(status_of(pod).phase == "Pending" for pod in pods_of(cluster, job)):
                delete(cluster, job)
            else:
                name = name_of(job)
                lines.append(f"{name} runs (to kill it: kubectl -n {NAMESPACE} delete job {name})")
        return lines

    wait_until(running, math.inf, say)
