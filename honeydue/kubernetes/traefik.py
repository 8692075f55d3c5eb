"""K3s's packaged Traefik, changed into one that answers on every node's own 80 and 443."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final

import pulumi
from pulumi_kubernetes import apiextensions
from pulumi_kubernetes.core import v1 as core
from pulumi_kubernetes.meta.v1 import ObjectMetaArgsDict
from pulumi_kubernetes.rbac import v1 as rbac

from honeydue.clients.cluster import Cluster
from honeydue.config.mode import is_rollback
from honeydue.k3s import go_yaml
from honeydue.kubernetes import chart_job
from honeydue.kubernetes.namespace import Namespace
from honeydue.kubernetes.traefik_values import (
    DYNAMIC,
    VALUES,
    dynamic_configuration,
    traefik_values,
)

SYSTEM: Final = "kube-system"
READS: Final[rbac.PolicyRuleArgsDict] = {
    "api_groups": ["", "discovery.k8s.io", "networking.k8s.io"],
    "resources": ["configmaps", "endpointslices", "ingresses", "secrets", "services"],
    "verbs": ["get", "list", "watch"],
}
READS_ITS_OWN: Final[rbac.PolicyRuleArgsDict] = {
    **READS,
    "api_groups": ["traefik.io"],
    "resources": ["*"],
}


@dataclass(frozen=True, kw_only=True)
class TraefikArgs:
    """`namespace`: the only one that Traefik reads. `cidrs`: Cloudflare's own, which alone are
    believed about the client. `k3s`: the oldest version of a node."""

    origin_pull: bool = True
    namespace: Namespace
    cidrs: pulumi.Input[Sequence[str]]
    api: pulumi.Output[Cluster]
    k3s: pulumi.Input[str]


class Traefik(pulumi.ComponentResource):
    """The HelmChartConfig that K3s merges into its own HelmChart of the same name, and the rights
    of that chart's ServiceAccount."""

    applied: pulumi.Input[pulumi.Resource]
    """The HelmChartConfig. `up` has it when Traefik has these values."""

    def __init__(
        self, name: str, args: TraefikArgs, opts: pulumi.ResourceOptions | None = None
    ) -> None:
        super().__init__("honeydue:kubernetes:Traefik", name, None, opts)
        values = pulumi.Output.all(
            namespace=args.namespace.namespace, trusted_ips=args.cidrs, k3s=args.k3s
        ).apply(lambda inputs: traefik_values(**inputs))
        dynamic = core.ConfigMap(
            name,
            metadata={
                "name": DYNAMIC,
                "namespace": SYSTEM,
                # In version 1.0 the chart made this object. Helm must not delete it, because
                # Traefik's pods mount it.
                "annotations": {"helm.sh/resource-policy": "keep"},
            },
            data=dynamic_configuration(origin_pull=args.origin_pull),
            opts=pulumi.ResourceOptions(parent=self),
        )
        # Traefik reads nothing for up to a minute when it starts without its rights.
        before = [dynamic, *self._grant_read_access(name, args)]
        config = apiextensions.CustomResource(
            name,
            api_version="helm.cattle.io/v1",
            kind="HelmChartConfig",
            # Both names are K3s's own: any other would configure nothing.
            metadata={"name": "traefik", "namespace": SYSTEM},
            spec={
                "valuesContent": values.apply(go_yaml.dump),
                # Without this, K3s uninstalls Traefik after a value that Kubernetes refuses.
                "failurePolicy": "retry",
            },
            opts=pulumi.ResourceOptions(parent=self, depends_on=before),
        )
        self.applied = config
        if not pulumi.runtime.is_dry_run() and not is_rollback():
            expected = values.apply(lambda v: str(v["deployment"]["annotations"][VALUES]))
            written = pulumi.Output.all(args.api, expected, config.id)
            applied: pulumi.Output[Any] = written.apply(lambda known: chart_job.wait(*known[:2]))
            self.applied = applied.apply(lambda _: config)
        self.register_outputs({})

    def _grant_read_access(self, name: str, args: TraefikArgs) -> list[pulumi.Resource]:
        """Services, middlewares, and the Ingresses with their certificates. Kubernetes cannot
        allow a watch of some Secrets only, so Traefik can read all of this namespace."""
        metadata: ObjectMetaArgsDict = {"name": "traefik", "namespace": args.namespace.namespace}
        options = pulumi.ResourceOptions(parent=self, deleted_with=args.namespace.resource)
        role = rbac.Role(name, metadata=metadata, rules=[READS, READS_ITS_OWN], opts=options)
        binding = rbac.RoleBinding(
            name,
            metadata=metadata,
            role_ref={"api_group": "rbac.authorization.k8s.io", "kind": "Role", "name": "traefik"},
            subjects=[{"kind": "ServiceAccount", "name": "traefik", "namespace": SYSTEM}],
            opts=options,
        )
        return [role, binding]
