"""The configuration and the manifests of the Redis in the cluster."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

import pulumi
from pulumi_kubernetes.apps import v1 as apps
from pulumi_kubernetes.core import v1 as core

from honeydue.application import manifests
from honeydue.application.manifests import SERVING, TOLERATIONS, labels
from honeydue.config import services
from honeydue.config.timeouts import ROLLOUT_SECONDS
from honeydue.config.versions import REDIS_IMAGE
from honeydue.kubernetes.client import NAME


@dataclass(frozen=True, kw_only=True)
class RedisSpec:
    name: str = services.REDIS
    port: int = 6379
    cpu_millis: int = 100
    memory_mib: int = 384
    data_mib: int = 256  # maxmemory; the rest is the AOF rewrite's copy-on-write and buffers
    disk: str = "5Gi"  # at most, of the node's own
    user: int = 999
    group: int = 1000
    grace_seconds: int = 30


REDIS: Final = RedisSpec()


def redis_conf() -> str:
    """Server configuration; the password comes by `include` from a Secret, never by an argument."""
    return (
        f"port {REDIS.port}\n"
        "dir /data\n"
        # For a restart of the container: the pod's disk outlives it, and so does the queue.
        "appendonly yes\n"
        "appendfsync everysec\n"
        f"maxmemory {REDIS.data_mib}mb\n"
        # Cache and queue share this memory. The queue's locks expire as the cache's keys do, so any
        # other policy would delete locks to make room, and a task without its lock runs twice.
        "maxmemory-policy noeviction\n"
        "include /etc/redis/secret/auth.conf\n"
    )


def redis_service() -> core.ServiceSpecArgsDict:
    """The headless Service: the name `redis` is the pod's address."""
    return {
        "cluster_ip": "None",
        "selector": {NAME: REDIS.name},
        "ports": [{"name": "redis", "port": REDIS.port, "target_port": "redis", "protocol": "TCP"}],
    }


def redis_deployment(
    *, config: pulumi.Input[str], secret: pulumi.Input[str]
) -> apps.DeploymentSpecArgsDict:
    """One replica that any node can run.

    A Deployment, since a StatefulSet's pod on a lost node is never replaced until somebody deletes
    it by hand; and no volume of its own, since K3s' volumes cannot leave the node they are on.
    """

    def ping(failures: int) -> core.ProbeArgsDict:
        # `-e`: an error reply ("LOADING", "NOAUTH") is a failure, not output. The password is read
        # from REDISCLI_AUTH, so no process list shows it.
        return {
            "exec_": {"command": ["redis-cli", "-e", "ping"]},
            "timeout_seconds": 3,
            "period_seconds": 5,
            "failure_threshold": failures,
        }

    container: core.ContainerArgsDict = {
        "name": REDIS.name,
        "image": REDIS_IMAGE,
        "image_pull_policy": "IfNotPresent",
        "command": ["redis-server", "/etc/redis/config/redis.conf"],
        "ports": [{"name": "redis", "container_port": REDIS.port, "protocol": "TCP"}],
        "env": [
            {
                "name": "REDISCLI_AUTH",
                "value_from": {"secret_key_ref": {"name": secret, "key": "password"}},
            }
        ],
        "resources": manifests.resources(
            cpu=f"{REDIS.cpu_millis}m", memory=f"{REDIS.memory_mib}Mi"
        ),
        "security_context": manifests.container_security(),
        "startup_probe": ping(60),  # reading a long append-only file takes up to 5 minutes
        "readiness_probe": ping(3),
        "liveness_probe": manifests.liveness_probe("redis"),
        # Its clients reconnect by themselves, so this only gives their last commands time.
        "lifecycle": {"pre_stop": {"sleep": {"seconds": 5}}},
        "volume_mounts": [
            {"name": "data", "mount_path": "/data"},
            {"name": "config", "mount_path": "/etc/redis/config", "read_only": True},
            {"name": "secret", "mount_path": "/etc/redis/secret", "read_only": True},
        ],
    }
    password: core.SecretVolumeSourceArgsDict = {
        "secret_name": secret,
        "items": [{"key": "auth.conf", "path": "auth.conf"}],
    }
    return {
        "replicas": 1,
        "revision_history_limit": 10,
        "progress_deadline_seconds": ROLLOUT_SECONDS,
        "selector": {"match_labels": {NAME: REDIS.name}},
        # The new one is ready before the old one ends, so its clients are never without.
        "strategy": manifests.strategy(singleton=False),
        "template": {
            "metadata": {"labels": labels(REDIS.name)},
            "spec": {
                "automount_service_account_token": False,
                "enable_service_links": False,
                "priority_class_name": SERVING,
                "tolerations": list(TOLERATIONS),
                "termination_grace_period_seconds": REDIS.grace_seconds,
                "security_context": manifests.pod_security(user=REDIS.user, group=REDIS.group),
                "containers": [container],
                "volumes": [
                    {"name": "data", "empty_dir": {"size_limit": REDIS.disk}},
                    {"name": "config", "config_map": {"name": config}},
                    {"name": "secret", "secret": password},
                ],
            },
        },
    }
