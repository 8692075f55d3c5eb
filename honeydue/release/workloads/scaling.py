"""Lists and scales Deployments and CronJobs. Each caller waits for the pods in its own way."""

from functools import partial
from itertools import chain
from typing import Any, Final

from lightkube.core.client import LabelSelector
from lightkube.resources.apps_v1 import Deployment
from lightkube.resources.batch_v1 import CronJob

from honeydue.clients.kubernetes.cluster import Cluster
from honeydue.clients.kubernetes.objects import label, name_of
from honeydue.config.models.services import RESERVED
from honeydue.local.threads import map_concurrently
from honeydue.local.waiting import waiting_for
from honeydue.production.kubernetes.manifests import DATABASE

OURS: Final[LabelSelector] = {
    "app.kubernetes.io/part-of": "honeydue",
    "app.kubernetes.io/managed-by": "pulumi",
}


Workload = Deployment | CronJob


@waiting_for("the cluster")
def list_workloads(cluster: Cluster, labels: LabelSelector | None = None) -> list[Workload]:
    kinds: list[Any] = [Deployment, CronJob]
    return list(chain(*map_concurrently(partial(cluster.all, labels=labels), kinds)))


def list_service_workloads(cluster: Cluster, labels: LabelSelector | None = None) -> list[Workload]:
    """Return the services' workloads, including those that only a failed deploy has declared."""
    return list(filter(is_a_service, list_workloads(cluster, labels)))


def scale(cluster: Cluster, workload: Workload, replicas: int, **fields: Any) -> None:
    """Set a workload's replicas, and any other `fields`. With 0, a CronJob is suspended."""
    spec = {"suspend": not replicas} if isinstance(workload, CronJob) else {"replicas": replicas}
    spec |= fields.pop("spec", {})
    cluster.patch(type(workload), name_of(workload), spec=spec, **fields)


def is_a_service(workload: Workload) -> bool:
    """Return True for any workload except Redis, the backup jobs and other reserved names."""
    return name_of(workload) not in RESERVED and label(workload) != DATABASE
