"""The application's workloads: one table, and the manifests that follow from it.

Everything here is plain data in Kubernetes' own spelling, so that a golden file reads as what
`kubectl get -o yaml` shows. Where a name is only known later (a Secret's, say), the program passes
a Pulumi output in its place: hence `Text`.
"""

from __future__ import annotations

import base64
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any, Final, Literal

from honeydue.config.timeouts import GRACE_SECONDS

Text = Any  # a str, or the program's Output of one
Manifest = dict[str, Any]

NAME: Final = "app.kubernetes.io/name"
PULL_SECRET: Final = "gitea-credentials"
CA_FILE: Final = "ca.pem"  # in its ConfigMap, and in the pods
TAG_ANNOTATION: Final = "honeydue.com/image-tag"  # of a Deployment: the commit that it runs

SERVING: Final = "honeydue-serving"
BACKGROUND: Final = "honeydue-background"
BACKUP: Final = "honeydue-backup"
PRIORITIES: Final[Mapping[str, tuple[int, str]]] = {
    # Both far below system-cluster-critical (2,000,000,000): Traefik and DNS go first.
    SERVING: (100_000, "What users wait for: the API and the Redis that it needs"),
    BACKGROUND: (10_000, "What can wait while a node is missing: worker and admin panel"),
    BACKUP: (1_000, "Writes to the database's backups: one pod at a time"),
}

PROBE_SECONDS: Final = 5  # period of the startup and readiness probes
BOOT_MINUTES: Final = 8  # api's longest start: twice the measured one (honeydue:app.bootMinutes)
ROLLOUT_SECONDS: Final = 600  # a rollout without progress for so long has failed
# Pulumi's plugin does not stop when Kubernetes gives up: it waits this much longer.
_WAIT_LONGER: Final = 120
PATIENCE: Final = f"{ROLLOUT_SECONDS + _WAIT_LONGER}s"

# Kubernetes' own default is 300 seconds, for which a lost node's pods would be missing.
TOLERATIONS: Final = tuple(
    {
        "key": f"node.kubernetes.io/{state}",
        "operator": "Exists",
        "effect": "NoExecute",
        "tolerationSeconds": 5,
    }
    for state in ("not-ready", "unreachable")
)


@dataclass(frozen=True, kw_only=True)
class Workload:
    """One Deployment. `memory_mib` is request and limit at once; CPU is requested, never limited
    (a CPU limit throttles a pod while the node idles)."""

    name: Literal["api", "worker", "admin"]
    replicas: int
    port: int | None  # None: nothing listens, so there is no Service, no probe and no policy for it
    health: str | None  # the path that its startup and readiness probes ask
    boot_seconds: int = 0  # after so long its startup probe kills it
    singleton: bool = False  # a rollout ends the old one first (docs/decisions.md)
    secrets: bool  # whether it sees honeydue-secrets (the book restarts only api and worker for it)
    user: int  # numeric, since kubelet cannot tell that a named user is not root
    cpu_millis: int
    memory_mib: int
    writable: Mapping[str, str]  # volume → path; everything else is read-only
    disk: str = "256Mi"  # each of them at most, of the node's own; a pod with more is ended
    priority: str
    grace_seconds: int

    @property
    def most(self) -> int:
        """Pods that may be alive at once. In a rollout old ones still end (`grace_seconds`) while
        new ones already run, and each holds its database connections until it has ended. The only
        worker ends within seconds."""
        return self.replicas if self.singleton else 2 * self.replicas

    @property
    def rollout_seconds(self) -> int:
        """Longer than a start may take, by six minutes for its image and its node."""
        return max(ROLLOUT_SECONDS, self.boot_seconds + 360)

    @property
    def wait_seconds(self) -> int:
        """How long Pulumi waits. Then `ops` rolls back, and that ends a migration, too."""
        return self.rollout_seconds + _WAIT_LONGER


@dataclass(frozen=True, kw_only=True)
class RedisSpec:
    """The in-cluster Redis: its sizes, in one place with the others."""

    name: str = "redis"
    port: int = 6379
    cpu_millis: int = 100
    memory_mib: int = 384
    data_mib: int = 256  # maxmemory; the rest is the AOF rewrite's copy-on-write and buffers
    disk: str = "5Gi"  # at most, of the node's own
    user: int = 999
    group: int = 1000
    grace_seconds: int = 30


REDIS: Final = RedisSpec()
DATABASE: Final = "database"  # the jobs that save it (database_jobs.py); it is elsewhere itself

WORKLOADS: Final = (
    Workload(
        name="api",
        replicas=3,
        port=8000,
        health="/api/health/",
        boot_seconds=60 * BOOT_MINUTES,
        secrets=True,
        user=1000,
        cpu_millis=250,
        memory_mib=512,
        writable={"tmp": "/tmp"},
        disk="5Gi",  # fifty uploads at once: Cloudflare's free plan lets each have 100 MB
        priority=SERVING,
        grace_seconds=GRACE_SECONDS,  # it takes the uploads
    ),
    Workload(
        name="worker",
        replicas=1,  # the Asynq scheduler is a singleton
        port=None,
        # It serves nothing that could be asked. It exits when it cannot work, and minReadySeconds
        # keeps a pod that crashes at boot from counting as a finished rollout.
        health=None,
        singleton=True,
        secrets=True,
        user=1000,
        cpu_millis=200,
        memory_mib=512,
        writable={"tmp": "/tmp"},
        priority=BACKGROUND,
        grace_seconds=60,  # Asynq hands unfinished tasks back to the queue after 8 s; room for more
    ),
    Workload(
        name="admin",
        replicas=2,
        port=3000,
        health="/",  # Next.js serves at the root; /admin/ is a 404
        boot_seconds=120,
        secrets=False,
        user=1001,
        cpu_millis=100,
        memory_mib=384,
        writable={"tmp": "/tmp", "next-cache": "/app/.next/cache"},
        priority=BACKGROUND,
        grace_seconds=45,
    ),
)

GATEKEEPER: Final = WORKLOADS[0].name  # rolls first; the others only once it is healthy

PRE_STOP_SECONDS: Final = 10
"""Between "terminating" and SIGTERM: Traefik needs that long to see the endpoint removed."""

CONTAINER_SECURITY: Final[Manifest] = {
    "allowPrivilegeEscalation": False,
    "capabilities": {"drop": ["ALL"]},
    "readOnlyRootFilesystem": True,
}


def workloads(boot_minutes: int = BOOT_MINUTES, nodes: int = 3) -> tuple[Workload, ...]:
    """WORKLOADS, with so much time for api's start, which migrates the database. On fewer nodes
    there are fewer pods: a second one on the same node would be lost with the first."""
    api, *others = WORKLOADS
    each = (replace(api, boot_seconds=60 * boot_minutes), *others)
    return tuple(replace(workload, replicas=min(workload.replicas, nodes)) for workload in each)


def labels(name: str) -> dict[str, str]:
    """The labels of everything that belongs to workload `name`."""
    return {
        NAME: name,
        "app.kubernetes.io/part-of": "honeydue",
        "app.kubernetes.io/managed-by": "pulumi",
    }


def pod_security(*, user: int, group: int) -> Manifest:
    """The pod's half of Pod Security `restricted`."""
    return {
        "runAsNonRoot": True,
        "runAsUser": user,
        "runAsGroup": group,
        "fsGroup": group,
        "seccompProfile": {"type": "RuntimeDefault"},
    }


def resources(*, cpu_millis: int, memory_mib: int) -> Manifest:
    """Memory request = limit: the scheduler's sum is the truth, and nothing is evicted for it."""
    return {
        "requests": {"cpu": f"{cpu_millis}m", "memory": f"{memory_mib}Mi"},
        "limits": {"memory": f"{memory_mib}Mi"},
    }


def deployment(
    workload: Workload,
    *,
    namespace: Text,
    image: Text,
    tag: str,
    config: Text,
    secrets: Text,
    ca: Text | None,
    host: str | None,
    files: tuple[str, ...] = (),
) -> Manifest:
    """Metadata and spec of the Deployment. `host`: its public name, which the probes ask for.
    `ca`: the name of the ConfigMap with the database's own CA. `files`: secrets that are files.

    `config` and `secrets` are the names of its ConfigMap and the Secret: a new content is a new
    name and so, by the pod template, a rollout. `image` is a digest; the tag that it was pushed
    with is in an annotation outside of the pod template, where a change restarts nothing.
    """
    env_from: list[Manifest] = [{"configMapRef": {"name": config}}]
    if workload.secrets:
        env_from.append({"secretRef": {"name": secrets}})
    pod = _pod(workload, image=image, env_from=env_from, host=host)
    if workload.secrets and ca is not None:
        # Go's PostgreSQL drivers read this variable, as libpq does.
        volume = {"name": "database-ca", "configMap": {"name": ca}}
        _mount(pod, volume, "/etc/postgresql", {"PGSSLROOTCERT": CA_FILE})
    if workload.secrets and files:
        items = [{"key": name, "path": name} for name in files]
        volume = {"name": "secrets", "secret": {"secretName": secrets, "items": items}}
        _mount(pod, volume, "/secrets", {name: name for name in files})
    return {
        "metadata": {
            "name": workload.name,
            "namespace": namespace,
            "labels": labels(workload.name),
            # What `kubectl rollout history` lists beside each revision.
            "annotations": {
                "kubernetes.io/change-cause": image,
                TAG_ANNOTATION: tag,
            },
        },
        "spec": {
            "replicas": workload.replicas,
            "revisionHistoryLimit": 10,
            "progressDeadlineSeconds": workload.rollout_seconds,
            "minReadySeconds": 10 if workload.health is None else 5,
            "selector": {"matchLabels": {NAME: workload.name}},
            "strategy": _strategy(workload),
            "template": {
                "metadata": {"labels": labels(workload.name)},
                "spec": pod,
            },
        },
    }


def service(workload: Workload, *, namespace: Text) -> Manifest:
    """Metadata and spec of the ClusterIP Service in front of a workload that listens."""
    return {
        "metadata": {
            "name": workload.name,
            "namespace": namespace,
            "labels": labels(workload.name),
        },
        "spec": {
            "type": "ClusterIP",
            "selector": {NAME: workload.name},
            "ports": [{"name": "http", "port": 80, "targetPort": "http", "protocol": "TCP"}],
        },
    }


def _strategy(workload: Workload) -> Manifest:
    if workload.singleton:  # a rolling update does not wait for a pod that is still ending
        return {"type": "Recreate"}
    return {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": 0, "maxSurge": 1}}


def _mount(pod: Manifest, volume: Manifest, folder: str, files: Mapping[str, str]) -> None:
    """Adds a volume. `files`: variable → the file in it whose path that variable gets."""
    (container,) = pod["containers"]
    pod["volumes"].append(volume)
    mount = {"name": volume["name"], "mountPath": folder, "readOnly": True}
    container["volumeMounts"].append(mount)
    for variable, file in files.items():
        container.setdefault("env", []).append({"name": variable, "value": f"{folder}/{file}"})


def _pod(
    workload: Workload, *, image: Text, env_from: list[Manifest], host: str | None
) -> Manifest:
    container: Manifest = {
        "name": workload.name,
        "image": image,
        "imagePullPolicy": "IfNotPresent",  # a digest is the same for ever
        "envFrom": env_from,
        "resources": resources(cpu_millis=workload.cpu_millis, memory_mib=workload.memory_mib),
        "securityContext": CONTAINER_SECURITY,
        "volumeMounts": [{"name": v, "mountPath": path} for v, path in workload.writable.items()],
    }
    if workload.port is not None:
        container["ports"] = [{"name": "http", "containerPort": workload.port, "protocol": "TCP"}]
        # The env file is shared; the port is each workload's own, and `env` wins over `envFrom`.
        container["env"] = [{"name": "PORT", "value": str(workload.port)}]
        # Kubernetes' own sleep: needs no shell in the image.
        container["lifecycle"] = {"preStop": {"sleep": {"seconds": PRE_STOP_SECONDS}}}
    if workload.health is not None:
        ask = {
            "httpGet": {
                "path": workload.health,
                "port": "http",
                # Else it is the pod's address, which is in no ALLOWED_HOSTS.
                "httpHeaders": [{"name": "Host", "value": host}],
            },
            "timeoutSeconds": 3,
        }
        container["startupProbe"] = {
            **ask,
            "periodSeconds": PROBE_SECONDS,
            "failureThreshold": workload.boot_seconds // PROBE_SECONDS,
        }
        container["readinessProbe"] = {**ask, "periodSeconds": PROBE_SECONDS, "failureThreshold": 3}
        # It only opens a connection: a pod that is saturated, or whose database is away, must leave
        # the Service, but killing it would throw away its work and load the others.
        container["livenessProbe"] = {
            "tcpSocket": {"port": "http"},
            "timeoutSeconds": 3,
            "periodSeconds": 10,
            "failureThreshold": 6,
        }
    pod: Manifest = {
        "automountServiceAccountToken": False,
        "enableServiceLinks": False,  # else API_PORT=tcp://… and the like would be set
        "imagePullSecrets": [{"name": PULL_SECRET}],
        "priorityClassName": workload.priority,
        "tolerations": list(TOLERATIONS),
        "terminationGracePeriodSeconds": workload.grace_seconds,
        "securityContext": pod_security(user=workload.user, group=workload.user),
        "containers": [container],
        "volumes": [
            {"name": v, "emptyDir": {"sizeLimit": workload.disk}} for v in workload.writable
        ],
    }
    if workload.replicas > 1:
        pod["topologySpreadConstraints"] = [
            {
                "maxSkew": 1,
                "topologyKey": "kubernetes.io/hostname",
                "whenUnsatisfiable": "DoNotSchedule",
                # A lost or cordoned node is tainted, and must not count as an empty place that
                # forbids the others a second pod.
                "nodeTaintsPolicy": "Honor",
                "labelSelector": {"matchLabels": {NAME: workload.name}},
                # Counts each revision by itself, so that a rollout ends as evenly as it began.
                "matchLabelKeys": ["pod-template-hash"],
            }
        ]
    return pod


def encoded(text: str) -> str:
    """Encodes a value for a Secret's `data`."""
    return base64.b64encode(text.encode()).decode()
