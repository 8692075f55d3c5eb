"""K3s' packaged CoreDNS, on two nodes instead of one, where there are two."""

from __future__ import annotations

import pulumi
from pulumi_kubernetes.apps import v1 as apps


class CoreDns(pulumi.ComponentResource):
    """With a single pod, the loss of its node would leave every pod without DNS for a minute.

    K3s applies its own manifest again at each start. That one names no number of replicas, so ours
    stays, and it already spreads them over the nodes.
    """

    def __init__(self, name: str, nodes: int, opts: pulumi.ResourceOptions | None = None) -> None:
        super().__init__("honeydue:kubernetes:CoreDns", name, None, opts)
        apps.DeploymentPatch(
            name,
            metadata={
                "name": "coredns",
                "namespace": "kube-system",
                "annotations": {
                    # A lost node may keep the second pod waiting; that must not stop an `up`.
                    "pulumi.com/skipAwait": "true",
                },
            },
            spec={"replicas": min(nodes, 2)},
            opts=pulumi.ResourceOptions(parent=self),
        )
        self.register_outputs({})
