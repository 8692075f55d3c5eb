"""K3s's chart job, which gives Traefik the values of our HelmChartConfig."""

from __future__ import annotations

import asyncio
from typing import Final

import pulumi
from lightkube.resources.apps_v1 import DaemonSet
from lightkube.resources.core_v1 import Pod

from honeydue.clients.cluster import Cluster
from honeydue.clients.kubernetes import SYSTEM
from honeydue.clients.objects import annotation, created, filled, metadata, name_of
from honeydue.clients.waiting import Report, wait_until
from honeydue.errors import OpsError
from honeydue.kubernetes.traefik_values import VALUES

SECONDS: Final = 60
"""The job takes about 20."""
FIRST_SECONDS: Final = 300
"""In a new cluster, the job first waits for the job that installs Traefik."""


async def wait(cluster: Cluster, values: str) -> None:
    """Returns when Traefik's DaemonSet has the values with this hash. Raises RunError with the
    job's own words, as for a value that Kubernetes refuses: then the old Traefik runs on."""

    def say(line: str) -> None:
        pulumi.log.info(line, ephemeral=True)

    traefik = await asyncio.to_thread(_traefik, cluster)
    if traefik and annotation(traefik, VALUES) == values:
        return  # This run does not change Traefik, so it does not depend on its health.
    timeout = SECONDS if traefik else FIRST_SECONDS
    await asyncio.to_thread(wait_for_values, cluster, values, timeout, say)


def wait_for_values(cluster: Cluster, values: str, timeout: float, report: Report) -> None:
    """Blocks for at most `timeout` seconds, and then raises RunError."""

    def problems() -> list[str]:
        traefik = _traefik(cluster)
        if not traefik or annotation(traefik, VALUES) != values:
            return [last_log_lines(cluster)]
        status = filled(traefik.status)
        runs = status.observedGeneration == metadata(traefik).generation and status.numberReady
        return [] if runs else ["Traefik is not ready on any node"]

    if left := wait_until(problems, timeout, report):
        raise pulumi.RunError(
            f"Traefik goes on with its old settings, because {left[0]}\n"
            "  fix: correct honeydue/kubernetes/traefik_values.py, then: pulumi up"
        )
    status = filled(cluster.get(DaemonSet, "traefik", SYSTEM).status)
    if (status.updatedNumberScheduled or 0) < status.desiredNumberScheduled:
        pulumi.log.info("Traefik's new settings wait for: ops nodes upgrade")


def _traefik(cluster: Cluster) -> DaemonSet | None:
    """Return None also while a new cluster does not answer."""
    try:
        return cluster.find(DaemonSet, "traefik", SYSTEM)
    except OpsError:
        return None


def last_log_lines(cluster: Cluster) -> str:
    """Return the error at the end of the log of the job's newest pod."""
    try:
        pods = cluster.all(Pod, SYSTEM, labels={"job-name": "helm-install-traefik"})
    except OpsError as error:
        return error.what
    if not pods:
        return "K3s has not started its chart job"
    newest = name_of(max(pods, key=created))
    # Its second try may have just begun.
    logs = [cluster.log(newest, SYSTEM, tailLines=20, previous=one) for one in ("true", "false")]
    _, marker, words = "".join(logs).rpartition("Error: ")
    words = " ".join(line for line in words.splitlines() if not line.startswith("+ "))
    return f"K3s's chart job says: {words}" if marker else "K3s's chart job has not ended"
