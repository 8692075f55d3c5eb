"""The rolling restart of a service, which changes neither its image nor its settings."""

from datetime import UTC, datetime

from lightkube.resources.apps_v1 import Deployment

from honeydue.clients.kubernetes.client import path
from honeydue.clients.kubernetes.cluster import Cluster
from honeydue.diagnostics.saved_logs import Recording
from honeydue.ops.pulumi.stack import Stack
from honeydue.ops.terminal import say, waiting
from honeydue.release.workloads import rollout


def restart_service(stack: Stack, service: str) -> None:
    """Replace the service's pods, save their logs, and wait for the new ones. Raises OpsError."""
    cluster = stack.connect()
    with Recording(cluster, stack.name, [service], "Saved by a restart.", say):
        _start_rollout(cluster, service)
        stack.changes.append(service)
        with waiting(f"Restarting {service}") as report:
            rollout.wait(cluster, service, report)


def _start_rollout(cluster: Cluster, service: str) -> None:
    """Make the same change as `kubectl rollout restart`, which drift detection ignores.

    Under our own field manager, it would make manual changes to the pods look like ours.
    """
    now = {"kubectl.kubernetes.io/restartedAt": datetime.now(UTC).isoformat()}
    patch = {"spec": {"template": {"metadata": {"annotations": now}}}}
    cluster.request("PATCH", f"{path(Deployment, service)}?fieldManager=kubectl-rollout", patch)
