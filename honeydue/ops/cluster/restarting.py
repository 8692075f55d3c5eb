"""The rolling restart of a service, which changes neither its image nor its settings."""

from honeydue.diagnostics.saved_logs import Recording
from honeydue.ops.pulumi.stack import Stack
from honeydue.ops.terminal import say, waiting
from honeydue.release.workloads import rollout


def restart_service(stack: Stack, service: str) -> None:
    """Replace the service's pods, save their logs, and wait for the new ones. Raises OpsError."""
    cluster = stack.connect()
    with Recording(cluster, stack.name, [service], "Saved by a restart.", say):
        cluster.restart(service)
        stack.changes.append(service)
        with waiting(f"Restarting {service}") as report:
            rollout.wait(cluster, service, report)
