"""The NetworkPolicies and the PodDisruptionBudgets of the workloads."""

from __future__ import annotations

import pulumi
from pulumi_kubernetes.networking import v1 as networking
from pulumi_kubernetes.policy import v1 as policy

from honeydue.application.network_rules import network_policies
from honeydue.clients.kubernetes import NAME
from honeydue.config import services
from honeydue.config.services import Services
from honeydue.config.settings import Settings
from honeydue.kubernetes.manifests import DATABASE, metadata
from honeydue.kubernetes.namespace import Namespace


class Policies(pulumi.ComponentResource):
    """NetworkPolicies (default deny) and PodDisruptionBudgets: there before the first pod is."""

    def __init__(
        self, name: str, namespace: Namespace, settings: Settings, opts: pulumi.ResourceOptions
    ) -> None:
        super().__init__("honeydue:kubernetes:Policies", name, None, opts)
        child = pulumi.ResourceOptions(
            parent=self,
            # Dies with the namespace; a destroy, or a rebuild, need not reach for it first.
            deleted_with=namespace.resource,
        )
        for title, (workload, rule) in network_policies(settings).items():
            about = metadata(title, namespace.namespace, workload)
            networking.NetworkPolicy(f"{name}-{title}", metadata=about, spec=rule, opts=child)
        for workload, budget in disruption_budgets(settings.services).items():
            about = metadata(workload, namespace.namespace, workload)
            policy.PodDisruptionBudget(
                f"{name}-{workload}-budget", metadata=about, spec=budget, opts=child
            )
        self.register_outputs({})


def disruption_budgets(table: Services) -> dict[str, policy.PodDisruptionBudgetSpecArgsDict]:
    """Workload → spec of its PodDisruptionBudget.

    `maxUnavailable` stays right when the number of replicas changes. A drain may take a singleton,
    and must not hang on it. It waits for a `preDeploy` and for `ops run`, which may migrate.
    """
    budgets: dict[str, policy.PodDisruptionBudgetSpecArgsDict] = {
        service.name: {"min_available": 0} if service.singleton else {"max_unavailable": 1}
        for service in table.values()
        if not service.schedule
    }
    for pre_deploy_job in services.pre_deploy_jobs(table):
        budgets[pre_deploy_job.name] = {"min_available": 1}
    if services.has_redis(table):
        budgets[services.REDIS] = {"max_unavailable": 1}
    for name, budget in budgets.items():
        budget["selector"] = {"match_labels": {NAME: name}}
        # A pod that never gets ready protects nobody and must not block a drain.
        budget["unhealthy_pod_eviction_policy"] = "AlwaysAllow"
    # Nothing would start the pod of an `ops run` again, and `maxUnavailable` needs a controller.
    runs = [name + services.RUN for name in (*table, DATABASE)]
    budgets[f"ops{services.RUN}"] = {
        "min_available": 1000,
        "selector": {"match_expressions": [{"key": NAME, "operator": "In", "values": runs}]},
    }
    return budgets
