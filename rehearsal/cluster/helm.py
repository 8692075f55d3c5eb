"""Simulates K3s's helm-controller for the Traefik chart.

Each change to the HelmChartConfig creates a Job that runs rehearsal/traffic/chart.py.
"""

from typing import Any, Final

from rehearsal.cluster.clients import Api

CONFIG: Final = "/apis/helm.cattle.io/v1/namespaces/kube-system/helmchartconfigs/traefik"
JOBS: Final = "/apis/batch/v1/namespaces/kube-system/jobs"
NAME: Final = "helm-install-traefik"
IMAGE: Final = "rancher/klipper-helm"


def reconcile(api: Api) -> None:
    """Ensure that a Helm install Job exists for the latest version of Traefik's HelmChartConfig.

    Raises Unreachable or Refused if a Kubernetes API request fails.
    """
    if config := api.get(CONFIG):
        generation = str(config["metadata"]["generation"])
        job = api.get(f"{JOBS}/{NAME}")
        if job and job["metadata"]["labels"]["generation"] != generation:
            api.delete(f"{JOBS}/{NAME}?propagationPolicy=Background")
            job = None
        if not job:  # Creation has no effect until the previous Job is deleted.
            api.create(JOBS, _job(generation, config["spec"]))


def _job(generation: str, spec: dict[str, Any]) -> dict[str, Any]:
    given = {"VALUES": spec["valuesContent"], "FAILURE_POLICY": spec["failurePolicy"]}
    container = {
        "name": "helm",
        "image": f"{IMAGE}:v0.13.3-build20260727",
        "env": [{"name": name, "value": value} for name, value in given.items()],
    }
    return {
        "metadata": {"name": NAME, "labels": {"generation": generation}},
        "spec": {
            "backoffLimit": 1000,
            "template": {"spec": {"containers": [container], "restartPolicy": "OnFailure"}},
        },
    }
