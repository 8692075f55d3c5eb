"""K3s's chart job, which gives Traefik the values of our HelmChartConfig."""

from __future__ import annotations

import asyncio
from typing import Final

import pulumi

from honeydue.clients.cluster import Cluster
from honeydue.clients.kubernetes import dig
from honeydue.clients.waiting import Report, wait_until
from honeydue.kubernetes.traefik_values import VALUES

SYSTEM: Final = "/api/v1/namespaces/kube-system"
TRAEFIK: Final = "/apis/apps/v1/namespaces/kube-system/daemonsets/traefik"
PODS: Final = f"{SYSTEM}/pods?labelSelector=job-name%3Dhelm-install-traefik"
SECONDS: Final = 60
"""The job takes about 20."""
FIRST_SECONDS: Final = 300
"""In a new cluster, the job first waits for the job that installs Traefik."""


async def wait(cluster: Cluster, values: str) -> None:
    """Returns when Traefik's DaemonSet has the values with this hash. Raises RunError with the
    job's own words, as for a value that Kubernetes refuses: then the old Traefik runs on."""

    def say(line: str) -> None:
        pulumi.log.info(line, ephemeral=True)

    answer = await asyncio.to_thread(cluster.ask, "GET", TRAEFIK)
    if answer.ok and dig(answer.json, "metadata", "annotations", VALUES) == values:
        return  # This run does not change Traefik, so it does not depend on its health.
    timeout = SECONDS if answer.ok else FIRST_SECONDS
    await asyncio.to_thread(wait_for_values, cluster, values, timeout, say)


def wait_for_values(cluster: Cluster, values: str, timeout: float, report: Report) -> None:
    """Blocks for at most `timeout` seconds, and then raises RunError."""

    def problems() -> list[str]:
        answer = cluster.ask("GET", TRAEFIK)
        traefik = answer.json if answer.ok else {"metadata": {}}
        if traefik["metadata"].get("annotations", {}).get(VALUES) != values:
            return [last_log_lines(cluster)]
        changed, status = traefik["metadata"]["generation"], traefik["status"]
        runs = status.get("observedGeneration") == changed and status["numberReady"]
        return [] if runs else ["Traefik is not ready on any node"]

    if left := wait_until(problems, timeout, report):
        raise pulumi.RunError(
            f"Traefik goes on with its old settings, because {left[0]}\n"
            "  fix: correct honeydue/kubernetes/traefik_values.py, then: pulumi up"
        )
    status = cluster.ask("GET", TRAEFIK).json["status"]
    if status.get("updatedNumberScheduled", 0) < status["desiredNumberScheduled"]:
        pulumi.log.info("Traefik's new settings wait for: ops nodes upgrade")


def last_log_lines(cluster: Cluster) -> str:
    """The end of the log of the job's newest pod."""
    answer = cluster.ask("GET", PODS)
    pods = answer.json["items"] if answer.ok else []
    if not pods:
        return "K3s has not started its chart job"
    newest = max(pods, key=lambda pod: str(pod["metadata"]["creationTimestamp"]))
    log = f"{SYSTEM}/pods/{newest['metadata']['name']}/log?tailLines=20"
    # Its second try may have just begun.
    logs = [cluster.ask("GET", f"{log}{which}").text for which in ("&previous=true", "")]
    _, error, words = "".join(logs).rpartition("Error: ")
    words = " ".join(line for line in words.splitlines() if not line.startswith("+ "))
    return f"K3s's chart job says: {words}" if error else "K3s's chart job has not ended"
