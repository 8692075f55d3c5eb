"""What the manifests of this folder share: labels, priorities, and the hardening of a pod."""

from __future__ import annotations

import base64
from collections.abc import Mapping
from typing import Final

import pulumi
from pulumi_kubernetes.apps import v1 as apps
from pulumi_kubernetes.core import v1 as core
from pulumi_kubernetes.meta.v1 import ObjectMetaArgsDict

from honeydue.clients.kubernetes import NAME

DATABASE: Final = "database"  # the jobs that save it (database_jobs.py); it is elsewhere itself

SERVING: Final = "honeydue-serving"
BACKGROUND: Final = "honeydue-background"
BACKUP: Final = "honeydue-backup"
PRIORITIES: Final[Mapping[str, tuple[int, str]]] = {
    # Both far below system-cluster-critical (2,000,000,000): Traefik and DNS go first.
    SERVING: (100_000, "What users wait for: the API and the Redis that it needs"),
    BACKGROUND: (10_000, "What can wait while a node is missing: worker and admin panel"),
    BACKUP: (1_000, "Writes to the database's backups: one pod at a time"),
}

# Kubernetes' own default is 300 seconds, for which a lost node's pods would be missing.
TOLERATIONS: Final[tuple[core.TolerationArgsDict, ...]] = tuple(
    {
        "key": f"node.kubernetes.io/{state}",
        "operator": "Exists",
        "effect": "NoExecute",
        "toleration_seconds": 5,
    }
    for state in ("not-ready", "unreachable")
)


def labels(name: str) -> dict[str, str]:
    """The labels of everything that belongs to the workload `name`."""
    return {
        NAME: name,
        "app.kubernetes.io/part-of": "honeydue",
        "app.kubernetes.io/managed-by": "pulumi",
    }


def metadata(
    name: pulumi.Input[str], namespace: pulumi.Input[str], workload: str
) -> ObjectMetaArgsDict:
    return {"name": name, "namespace": namespace, "labels": labels(workload)}


def name_of(resource: core.ConfigMap | core.Secret) -> pulumi.Output[str]:
    """Whatever uses this name comes after the resource."""
    return resource.metadata.apply(lambda metadata: str(metadata.name))


def pod_security(*, user: int, group: int) -> core.PodSecurityContextArgsDict:
    """The pod's half of Pod Security `restricted`."""
    return {
        "run_as_non_root": True,
        "run_as_user": user,
        "run_as_group": group,
        "fs_group": group,
        "seccomp_profile": {"type": "RuntimeDefault"},
    }


def container_security(*, read_only: bool = True) -> core.SecurityContextArgsDict:
    """The container's half. `read_only`: of the image's own files."""
    return {
        "allow_privilege_escalation": False,
        "capabilities": {"drop": ["ALL"]},
        "read_only_root_filesystem": read_only,
    }


def resources(*, cpu: str, memory: str) -> core.ResourceRequirementsArgsDict:
    """Memory request = limit: the scheduler's sum is the truth, and nothing is evicted for it."""
    return {"requests": {"cpu": cpu, "memory": memory}, "limits": {"memory": memory}}


def liveness_probe(port: str) -> core.ProbeArgsDict:
    """It only opens a connection. A pod that is saturated, or whose database is away, must leave
    the Service, but killing it would throw away its work and load the others."""
    return {
        "tcp_socket": {"port": port},
        "timeout_seconds": 3,
        "period_seconds": 10,
        "failure_threshold": 6,
    }


def strategy(*, singleton: bool) -> apps.DeploymentStrategyArgsDict:
    """A rolling update starts each new pod before an old one terminates."""
    if singleton:  # a rolling update does not wait for a pod that is still terminating
        return {"type": "Recreate"}
    return {"type": "RollingUpdate", "rolling_update": {"max_unavailable": 0, "max_surge": 1}}


def encoded(text: str) -> str:
    """Encodes a value for a Secret's `data`."""
    return base64.b64encode(text.encode()).decode()
