"""The backups of the database, which itself is outside of the cluster.

Each night PostgreSQL's own `pg_dump` writes one, and restic keeps it in a bucket. Each Sunday the
newest one is restored as a test. `python -m ops database` starts the same jobs at any time.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

import pulumi

from honeydue.application.manifests import (
    BACKGROUND,
    BACKUP,
    CONTAINER_SECURITY,
    DATABASE,
    Manifest,
    encoded,
    labels,
    pod_security,
    resources,
)
from honeydue.config.settings import Settings
from honeydue.config.versions import DATABASE_IMAGES
from honeydue.kubernetes.namespace import Namespace
from honeydue.kubernetes.objects import KubernetesObject, Secret

Logins = dict[str, dict[str, str]]  # name of a Secret → its variables, for libpq or for restic
SCRIPT: Final = Path(__file__).with_name("database.sh")
DISK: Final = "30Gi"  # of the node's 80: the dump, and in a test the database that it becomes
USER: Final = 70  # `postgres` in PostgreSQL's image

# Name → when (UTC), and its steps. Only `python -m ops database restore` starts the last one.
JOBS: Final = {
    "database-backup": ("30 2 * * *", ("dump", "store")),
    "database-verify": ("0 4 * * 0", ("fetch", "test", "record")),
    "database-restore": ("", ("fetch", "restore")),
}
# Step → its image, and the Secret that it gets: a hole in one program opens nothing else.
STEPS: Final = {
    "dump": ("postgres", "database-login"),
    "restore": ("postgres", "database-login"),
    "test": ("postgres", ""),
    "store": ("restic", "database-bucket"),
    "fetch": ("restic", "database-bucket"),
    "record": ("restic", "database-bucket"),
}


class Database(pulumi.ComponentResource):
    """The jobs, with their script and their Secrets. Nothing when there are no `logins`."""

    def __init__(
        self, name: str, namespace: Namespace, logins: Logins, opts: pulumi.ResourceOptions
    ) -> None:
        super().__init__("honeydue:kubernetes:Database", name, None, opts)
        self.register_outputs({})
        if not logins:
            return
        child = pulumi.ResourceOptions(
            parent=self,
            depends_on=opts.depends_on,
            # Dies with the namespace; a destroy, or a rebuild, need not reach for it first.
            deleted_with=namespace.resource,
        )

        def metadata(name: str) -> Manifest:
            return {"name": name, "namespace": namespace.namespace, "labels": labels(DATABASE)}

        KubernetesObject(
            "core/v1:ConfigMap",
            f"{name}-files",
            metadata=metadata("database-files"),
            data={SCRIPT.name: SCRIPT.read_text()},
            opts=child,
        )
        for secret, variables in logins.items():
            Secret(
                secret,
                metadata=metadata(secret),
                type="Opaque",
                data={key: pulumi.Output.secret(encoded(each)) for key, each in variables.items()},
                opts=child,
            )
        # A lease: the API server admits one such pod at a time, so restic's other locks are dead.
        writers = {"scopeName": "PriorityClass", "operator": "In", "values": [BACKUP]}
        one = {"hard": {"pods": "1"}, "scopeSelector": {"matchExpressions": [writers]}}
        KubernetesObject(
            "core/v1:ResourceQuota", name, metadata=metadata(name), spec=one, opts=child
        )
        for job, (schedule, steps) in JOBS.items():
            spec = _cron_job(schedule, [_container(step) for step in steps])
            KubernetesObject("batch/v1:CronJob", job, metadata=metadata(job), spec=spec, opts=child)


def logins(settings: Settings) -> Logins:
    database, backups = settings.environment, settings.database.backups
    if not backups:
        return {}
    host, _, port = (backups.host or database["DB_HOST"]).partition(":")
    # PostgreSQL's image has the public authorities. With `require`, libpq would check them too.
    public = "/etc/ssl/certs/ca-certificates.crt" if database["DB_SSLMODE"] != "require" else ""
    login = {
        "PGHOST": host,
        "PGPORT": port or database["DB_PORT"],
        "PGDATABASE": database["POSTGRES_DB"],
        "PGUSER": database["POSTGRES_USER"],
        "PGPASSWORD": settings.secrets["POSTGRES_PASSWORD"].get_secret_value(),
        "PGSSLMODE": database["DB_SSLMODE"],
        "PGSSLROOTCERT": "ca.pem" if settings.database.ca else public,
        "PGCONNECT_TIMEOUT": "10",
        "CA": settings.database.ca or "",
        "SESSION_POOLER": "true" if backups.session_pooler else "",
    }
    return {"database-login": login, "database-bucket": backups.restic(settings.cluster_identifier)}


def _container(step: str) -> Manifest:
    image, secret = STEPS[step]
    return {
        "name": step,
        "image": DATABASE_IMAGES[image],
        "command": ["sh", f"/files/{SCRIPT.name}", step],
        **({"envFrom": [{"secretRef": {"name": secret}}]} if secret else {}),
        "env": [{"name": "HOME", "value": "/tmp"}],
        "resources": resources(cpu_millis=100, memory_mib=512),
        "securityContext": CONTAINER_SECURITY,
        "volumeMounts": [
            {"name": "tmp", "mountPath": "/tmp"},
            {"name": "files", "mountPath": "/files", "readOnly": True},
        ],
    }


def _cron_job(schedule: str, containers: list[Manifest]) -> Manifest:
    pod = {
        "restartPolicy": "Never",
        "automountServiceAccountToken": False,
        "priorityClassName": BACKUP if schedule else BACKGROUND,  # a restore only reads
        "securityContext": pod_security(user=USER, group=USER),
        "initContainers": containers[:-1],  # one after the other
        "containers": containers[-1:],
        "volumes": [
            {"name": "tmp", "emptyDir": {"sizeLimit": DISK}},
            {"name": "files", "configMap": {"name": "database-files"}},
        ],
    }
    template = {"metadata": {"labels": labels(DATABASE)}, "spec": pod}
    return {
        "schedule": schedule or "0 0 1 1 *",
        "suspend": not schedule,
        "concurrencyPolicy": "Forbid",
        "jobTemplate": {"spec": {"activeDeadlineSeconds": 6 * 3600, "template": template}},
    }
