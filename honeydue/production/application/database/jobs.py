"""Declares the CronJobs that back up, verify and restore the external database.

Every night, `pg_dump` creates a backup and restic stores it in a bucket. Every Sunday, the newest
backup is restored as a test. `ops database` runs the same jobs on demand.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

import pulumi
from pulumi_kubernetes.batch import v1 as batch
from pulumi_kubernetes.core import v1 as core
from pulumi_kubernetes.meta.v1 import ObjectMetaArgsDict

from honeydue.config.models.database import DatabaseBackups
from honeydue.config.models.settings import Settings
from honeydue.config.versions import DATABASE_IMAGES
from honeydue.production.kubernetes import manifests
from honeydue.production.kubernetes.manifests import BACKGROUND, BACKUP, DATABASE, encoded, labels
from honeydue.production.kubernetes.namespace import Namespace

JobSecrets = dict[str, dict[str, str]]  # Secret name → libpq or restic environment variables
SCRIPT: Final = Path(__file__).with_name("database.sh")
DISK: Final = "30Gi"  # holds the dump and the test restore; a node has 80 GB
USER: Final = 70  # `postgres` in PostgreSQL's image
RESTORING: Final = "honeydue_restoring_"  # how the script names a database until it is complete

# Job name → schedule (UTC) and steps. Only `ops database restore` starts the restore job.
JOBS: Final = {
    "database-backup": ("30 2 * * *", ("dump", "store")),
    "database-verify": ("0 4 * * 0", ("fetch", "test", "record")),
    "database-restore": ("", ("fetch", "restore")),
}
# Step → image and Secret. Each step gets only the credentials it needs, to limit a compromise.
STEPS: Final = {
    "dump": ("postgres", "database-login"),
    "restore": ("postgres", "database-login"),
    "test": ("postgres", ""),
    "store": ("restic", "database-bucket"),
    "fetch": ("restic", "database-bucket"),
    "record": ("restic", "database-bucket"),
}


class Database(pulumi.ComponentResource):
    """The backup CronJobs with their script and Secrets. Empty if backups are disabled."""

    def __init__(
        self,
        name: str,
        namespace: Namespace,
        credentials: JobSecrets,
        opts: pulumi.ResourceOptions,
    ) -> None:
        super().__init__("honeydue:kubernetes:Database", name, None, opts)
        self.register_outputs({})
        if not credentials:
            return
        child = namespace.inside(self).merge(pulumi.ResourceOptions(depends_on=opts.depends_on))

        def metadata(name: str) -> ObjectMetaArgsDict:
            return manifests.metadata(name, namespace.namespace, DATABASE)

        core.ConfigMap(
            f"{name}-files",
            metadata=metadata("database-files"),
            data={SCRIPT.name: SCRIPT.read_text()},
            opts=child,
        )
        for secret, variables in credentials.items():
            core.Secret(
                secret,
                metadata=metadata(secret),
                type="Opaque",
                data={key: encoded(value) for key, value in variables.items()},
                opts=child,
            )
        # The quota allows only one pod at a time to write to the backup repository, so any restic
        # lock that such a pod finds is stale.
        writers: core.ScopedResourceSelectorRequirementArgsDict = {
            "scope_name": "PriorityClass",
            "operator": "In",
            "values": [BACKUP],
        }
        core.ResourceQuota(
            name,
            metadata=metadata(name),
            spec={"hard": {"pods": "1"}, "scope_selector": {"match_expressions": [writers]}},
            opts=child,
        )
        for job, (schedule, steps) in JOBS.items():
            spec = _cron_job(schedule, [_container(step) for step in steps])
            batch.CronJob(job, metadata=metadata(job), spec=spec, opts=child)


def job_credentials(settings: Settings) -> JobSecrets:
    """Return the backup jobs' Secrets. Empty unless honeydue:database.backups is set."""
    backups = settings.database.backups
    if not backups:
        return {}
    bucket = restic_variables(backups, settings.cluster_identifier)
    return {"database-login": libpq_variables(settings), "database-bucket": bucket}


def restic_variables(backups: DatabaseBackups, folder: str) -> dict[str, str]:
    """Return the environment variables that point restic to `folder` in the backup bucket."""
    return {
        "RESTIC_REPOSITORY": f"s3:https://{backups.endpoint}/{backups.bucket}/{folder}",
        "RESTIC_PASSWORD": backups.password.get_secret_value(),
        "AWS_DEFAULT_REGION": backups.region,
        "AWS_ACCESS_KEY_ID": backups.access_key.get_secret_value(),
        "AWS_SECRET_ACCESS_KEY": backups.secret_key.get_secret_value(),
    }


def libpq_variables(settings: Settings) -> dict[str, str]:
    """Return the environment variables for a direct (unpooled) database connection.

    Raises KeyError if no database is configured.
    """
    database = settings.direct_connection
    backups = settings.database.backups
    # The PostgreSQL image includes the public CAs. Omit them for `require`, because libpq verifies
    # the server certificate whenever a CA file is set.
    public = "/etc/ssl/certs/ca-certificates.crt" if database["sslMode"] != "require" else ""
    return {
        "PGHOST": database["host"],
        "PGPORT": database["port"],
        "PGDATABASE": database["name"],
        "DATABASE": settings.database_address,  # as the application and the history know it
        "PGUSER": database["user"],
        "PGPASSWORD": database["password"],
        "PGSSLMODE": database["sslMode"],
        "PGSSLROOTCERT": "ca.pem" if settings.database.ca else public,
        "PGCONNECT_TIMEOUT": "10",
        "CA": settings.database.ca or "",
        "SESSION_POOLER": "true" if backups and backups.session_pooler else "",
        "LOCK_SECONDS": str(backups.lock_seconds if backups else 0),
    }


def _container(step: str) -> core.ContainerArgsDict:
    image, secret = STEPS[step]
    container: core.ContainerArgsDict = {
        "name": step,
        "image": DATABASE_IMAGES[image],
        "command": ["sh", f"/files/{SCRIPT.name}", step],
        "env": [{"name": "HOME", "value": "/tmp"}],
        "resources": manifests.resources(cpu="100m", memory="512Mi"),
        "security_context": manifests.container_security(),
        "volume_mounts": [
            {"name": "tmp", "mount_path": "/tmp"},
            {"name": "files", "mount_path": "/files", "read_only": True},
        ],
    }
    if secret:
        container["env_from"] = [{"secret_ref": {"name": secret}}]
    return container


def _cron_job(schedule: str, containers: list[core.ContainerArgsDict]) -> batch.CronJobSpecArgsDict:
    pod: core.PodSpecArgsDict = {
        "restart_policy": "Never",
        "automount_service_account_token": False,
        "priority_class_name": BACKUP if schedule else BACKGROUND,  # a restore only reads
        "security_context": manifests.pod_security(user=USER, group=USER),
        "init_containers": containers[:-1],  # run sequentially
        "containers": containers[-1:],
        "volumes": [
            {"name": "tmp", "empty_dir": {"size_limit": DISK}},
            {"name": "files", "config_map": {"name": "database-files"}},
        ],
    }
    template: core.PodTemplateSpecArgsDict = {"metadata": {"labels": labels(DATABASE)}, "spec": pod}
    return {
        "schedule": schedule or "0 0 1 1 *",
        "suspend": not schedule,
        "concurrency_policy": "Forbid",
        "job_template": {"spec": {"active_deadline_seconds": 6 * 3600, "template": template}},
    }
