"""Jobs in the cluster: whether one runs, how it ended, and when it may be deleted."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence

from honeydue.clients.kubernetes import NAME, NAMESPACE, Kubernetes, Object, dig, is_true, name_of
from honeydue.clients.waiting import wait_until
from honeydue.config.services import PRE_DEPLOY


def has_ended(job: Object) -> bool:
    return is_true(job, "Complete") or is_true(job, "Failed")


def pods_of(cluster: Kubernetes, job: str) -> list[Object]:
    """`job`: its name, in the application's namespace."""
    return cluster.all("Pod", labelSelector=f"batch.kubernetes.io/job-name={job}")


def outcome(pods: Sequence[Object], mask: Callable[[str], str]) -> str:
    """Says how the pods of a failed Job ended: `failed with exit code 1`."""
    for pod in pods:
        state = dig(pod, "status", "containerStatuses", 0, "state") or {}
        if ended := state.get("terminated"):
            reason = ended.get("message") or ended.get("reason")
            why = f" ({mask(reason)})" if reason not in (None, "Error") else ""
            return f"failed with exit code {ended['exitCode']}{why}"
    return "did not run to its end"


def pre_deploy_jobs(cluster: Kubernetes) -> list[Object]:
    """The Jobs of every `preDeploy`."""
    return [job for job in cluster.all("Job") if label_of(job).endswith(PRE_DEPLOY)]


def label_of(workload: Object) -> str:
    """Its app.kubernetes.io/name, or ""."""
    return str(dig(workload, "metadata", "labels", NAME) or "")


def wait_for_pre_deploy(cluster: Kubernetes, say: Callable[[str], None]) -> None:
    """Returns when no `preDeploy` runs. There is no
    timeout, because only the operator may end a migration. A Job whose command has not begun, for
    example because its image is missing, is deleted: it must not begin later."""

    def running() -> list[str]:
        names = []
        for job in pre_deploy_jobs(cluster):
            if not has_ended(job):
                name = name_of(job)
                phases = {dig(pod, "status", "phase") for pod in pods_of(cluster, name)}
                if phases <= {"Pending"}:
                    cluster.delete("Job", name, uid=job["metadata"]["uid"])
                else:
                    names.append(
                        f"{name} runs (to kill it: kubectl -n {NAMESPACE} delete job {name})"
                    )
        return names

    wait_until(running, math.inf, say)
