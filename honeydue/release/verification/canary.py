"""The canary: pauses a rollout after one new pod, and compares that pod with the old ones."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime
from typing import Any, Final

from lightkube.resources.apps_v1 import Deployment, ReplicaSet
from lightkube.resources.core_v1 import Pod

from honeydue import health
from honeydue.application import rollout
from honeydue.clients import traffic
from honeydue.clients.cluster import Cluster
from honeydue.clients.kubernetes import CLIENT_NAME, JSON_PATCH, NAME, path
from honeydue.clients.objects import filled, is_true, metadata, name_of, status_of
from honeydue.clients.waiting import Report, wait_until
from honeydue.errors import UnreachableError
from honeydue.health import Counts
from honeydue.release.verification import evidence

POLL_SECONDS: Final = 1
REPORT_SECONDS: Final = 5
_DRAIN_SECONDS: Final = 3
"""How long Traefik may still send requests to a terminating pod."""
_YEAR: Final = 365 * 24 * 3600


def is_possible(cluster: Cluster, name: str) -> bool:
    """Return True if the Deployment still has a ready old pod to compare a canary pod with."""
    _, old = rollout.new_and_old_pods(cluster, name)
    return any(is_true(pod, "Ready") for pod in old)


def run(
    cluster: Cluster, name: str, period: int, report: Report, check: Callable[[], None]
) -> None:
    """Pause the rollout at one new pod, and resume it if that pod is no worse than the old ones.

    `period` is the planned observation time in seconds. `check` is called regularly, and can raise
    an exception to stop the canary. After an error the rollout stays paused, and the caller must
    `abort` it.
    """
    spec = filled(cluster.get(Deployment, name).spec)
    rollout.wait(cluster, name, report, check, until=_has_a_new_pod)
    pause: dict[str, Any] = {"paused": True}
    if spec.replicas == 1:
        # Even a paused Deployment removes its old pods once all new ones are available
        # (`scale` in kubernetes/pkg/controller/deployment/sync.go). So keep the canary unavailable.
        pause |= {"minReadySeconds": _YEAR, "progressDeadlineSeconds": _YEAR + 1}
    cluster.patch(Deployment, name, spec=pause)
    rollout.wait(
        cluster,
        name,
        report,
        check,
        until=lambda _: _ready_since(rollout.new_and_old_pods(cluster, name)[0]) is not None,
        timeout=spec.progressDeadlineSeconds,
    )
    _compare(cluster, name, period, report, check)
    cluster.patch(Deployment, name, spec={field: getattr(spec, field) for field in pause})


def _has_a_new_pod(deployment: Deployment) -> bool:
    return bool(filled(deployment.status).updatedReplicas)


def _ready_since(pods: list[Pod]) -> datetime | None:
    conditions = [one for pod in pods for one in status_of(pod).conditions or ()]
    ready = [one for one in conditions if (one.type, one.status) == ("Ready", "True")]
    return min((filled(one.lastTransitionTime) for one in ready), default=None)


def _compare(
    cluster: Cluster, name: str, period: int, report: Report, check: Callable[[], None]
) -> None:
    new_pods, old_pods = rollout.new_and_old_pods(cluster, name)
    since = _ready_since(new_pods)  # by the node's clock, like the access log
    began = read_at = time.monotonic()
    lines: dict[float, str] = {}
    logged: set[health.Request] = set()
    verdict = "wait"
    while verdict == "wait":
        time.sleep(POLL_SECONDS)
        check()
        now = time.monotonic()
        with suppress(UnreachableError):
            log = traffic.read(cluster, now - read_at + 5)  # The set drops the overlap.
            logged.update(one for one in log.requests if not since or one.at >= since)
            read_at = now if log.is_complete else read_at
            new_pods, old_pods = rollout.new_and_old_pods(cluster, name)  # A pod may be replaced.
        requests = traffic.served_by(new_pods, logged)
        new = Counts.of(requests)
        old = Counts.of(traffic.served_by(old_pods, logged))
        line = f"{name}: canary: {new}; old pods: {old}"
        report(lines.setdefault((now - began) // REPORT_SECONDS, line))
        verdict = health.judge_canary(new, old, now - began, period)
    if verdict == "reject":
        what = f"{name}: the canary was rejected: the new pod had {new}, the old pods had {old}"
        raise evidence.explain(cluster, what, new_pods, requests)
    if not _ready_since(new_pods):
        raise evidence.explain(cluster, f"{name}: the canary is no longer ready", new_pods)
    result = (
        health.describe_traffic(new) if read_at == now else "not every access log could be read"
    )
    report(f"{name}: the canary was promoted: {result}")


def abort(cluster: Cluster, name: str) -> bool:
    """Cancel a canary: restore the Deployment's old pod template, and unpause its rollout.

    This has the same effect as `kubectl rollout undo`.

    Return False if no old pod is left to restore. Raises OpsError.
    """
    *earlier, newest = rollout.replica_sets(cluster, name)
    stable = max(earlier, key=lambda one: filled(one.status).readyReplicas or 0, default=None)
    if not stable or not filled(stable.spec).replicas:
        return False
    spec = filled(stable.spec).to_dict()
    del spec["template"]["metadata"]["labels"]["pod-template-hash"]
    # The ReplicaSet has a copy of the annotations that the Deployment had at the time.
    copied = (metadata(stable).annotations or {}).items()
    fields = {
        "/metadata/annotations": {k: v for k, v in copied if not k.startswith("deployment.")},
        "/spec/template": spec["template"],
        "/spec/minReadySeconds": spec.get("minReadySeconds", 0),
        "/spec/paused": False,
    }
    patch = [{"op": "add", "path": field, "value": value} for field, value in fields.items()]
    cluster.request(JSON_PATCH, f"{path(Deployment, name)}?fieldManager={CLIENT_NAME}", patch)
    # The controller would keep the canary for as long as one of the old pods is not ready.
    cluster.patch(ReplicaSet, name_of(newest), spec={"replicas": 0})
    wait_until(lambda: [*map(name_of, rollout.pods_of(newest, _pods(cluster, name)))], 30)
    time.sleep(_DRAIN_SECONDS)
    return True


def _pods(cluster: Cluster, name: str) -> list[Pod]:
    return cluster.all(Pod, labels={NAME: name})
