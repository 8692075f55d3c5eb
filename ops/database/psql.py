"""Runs psql in a temporary pod, because only the nodes may be able to reach the database."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, cast

from lightkube.models.core_v1 import PodSpec
from pydantic.alias_generators import to_camel

from honeydue import suggest
from honeydue.application.database.jobs import USER, libpq_variables
from honeydue.clients.kubernetes.log_lines import sanitize
from honeydue.config.models.database import PARTS
from honeydue.config.models.settings import Settings
from honeydue.config.versions import DATABASE_IMAGES
from honeydue.errors import OpsError
from honeydue.kubernetes.manifests import DATABASE, SERVING, container_security, pod_security
from honeydue.local.waiting import waiting_for
from ops.cluster.one_off import capture, verbatim
from ops.pulumi.stack import Stack

HAS_TABLES: Final = "has tables"


def require_a_database(stack: Stack, settings: Settings) -> None:
    if missing := [part for part in PARTS if part not in settings.connection]:
        what = f"the database is not configured: {stack.settings.database_path(missing[0])}"
        raise OpsError(f"{what} is missing", "docs/book/06-services.md#the-database")


@waiting_for("a login to the database")
def require_tables(stack: Stack, settings: Settings) -> None:
    """Raise OpsError unless the database accepts the login and has tables, at both addresses."""
    query = f"--command=SELECT '{HAS_TABLES}' FROM pg_stat_user_tables LIMIT 1"
    connections = (settings.direct_connection, settings.connection)
    for host, port in dict.fromkeys((own["host"], own["port"]) for own in connections):
        variables = libpq_variables(settings) | {"PGHOST": host, "PGPORT": port}
        code, output = capture(stack.connect(), DATABASE, psql_pod([query]), variables)
        database = f"{host}:{port}/{settings.connection['name']}"
        if code:
            lines = map(sanitize, output.strip().splitlines())
            password = f"config set --secret --path {stack.settings.database_path('password')}"
            raise OpsError(
                "\n  | ".join([f"nothing was changed: the login to {database} failed", *lines]),
                f"check the name and the address. For another password: {suggest.pulumi(password)}",
            )
        if HAS_TABLES not in output:
            fix = f"check the name, or choose a backup to restore: {suggest.ops('database')}"
            raise OpsError(f"nothing was changed: {database} has no tables", fix)


def psql_pod(options: Sequence[str]) -> PodSpec:
    """Return a pod that runs psql with these options. It needs the `libpq_variables`."""
    script = 'cd && printf %s "$CA" > ca.pem && exec psql "$@"'
    container = {
        "name": "psql",
        "image": DATABASE_IMAGES["postgres"],
        "command": verbatim(["sh", "-c", script, "sh", *options]),
        "env": [{"name": "HOME", "value": "/tmp"}],
        "resources": {"limits": {"memory": "256Mi"}},
        "securityContext": _as_json(container_security()),
        "volumeMounts": [{"name": "tmp", "mountPath": "/tmp"}],
    }
    spec = {
        "automountServiceAccountToken": False,
        "priorityClassName": SERVING,
        "securityContext": _as_json(pod_security(user=USER, group=USER)),
        "containers": [container],
        "volumes": [{"name": "tmp", "emptyDir": {"sizeLimit": "1Gi"}}],
    }
    return cast("PodSpec", PodSpec.from_dict(spec))


def _as_json(fields: Mapping[str, object]) -> dict[str, object]:
    return {to_camel(name): value for name, value in fields.items()}
