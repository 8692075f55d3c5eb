"""Builds pods with the statuses that Kubernetes reports."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import Any

NOW = datetime(2026, 11, 22, 3, tzinfo=UTC)
POD = "api-7d9c5b6f4-x2x7k"
Json = dict[str, Any]


def ago(seconds: float) -> str:
    return f"{NOW - timedelta(seconds=seconds):%Y-%m-%dT%H:%M:%SZ}"


def thing(kind: str, name: str, status: Json, **metadata: Any) -> Json:
    metadata = {"labels": {"app.kubernetes.io/name": "api"}, "namespace": "honeydue", **metadata}
    return {"kind": kind, "metadata": {"name": name, **metadata}, "status": status}


def pod(name: str = POD, *, container: Json | None = None, **status: Any) -> Json:
    """Build a pod. `container` is the status of its only container."""
    reported = {"name": "api", "ready": False, "restartCount": 0, **(container or {})}
    probe = {"periodSeconds": 5, "failureThreshold": 48}
    spec = {"nodeName": "honeydue-1", "containers": [{"name": "api", "startupProbe": probe}]}
    status = {"phase": "Running", "containerStatuses": [reported], **status}
    return {**thing("Pod", name, status), "spec": spec}


def crash(code: int, lived: float, reason: str = "Error", name: str = POD) -> Json:
    ended = {"exitCode": code, "reason": reason}
    ended |= {"startedAt": ago(60 + lived), "finishedAt": ago(60)}
    state = {"waiting": {"reason": "CrashLoopBackOff"}}
    last = {"terminated": ended}
    return pod(name, container={"state": state, "lastState": last, "restartCount": 4})
