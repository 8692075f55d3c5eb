"""Scales K3s's bundled CoreDNS to two replicas in a multi-node cluster."""

from __future__ import annotations

import pulumi
from pulumi_kubernetes.apps import v1 as apps


class CoreDns(pulumi.ComponentResource):
    """A patch that adds a CoreDNS replica, so losing a node does not break DNS for a minute.

    K3s reapplies its manifest at every start. That manifest sets no replica count, so the patch
    survives. The manifest already spreads the pods across nodes.
    """

    def __init__(self, name: str, nodes: int, opts: pulumi.ResourceOptions | None = None) -> None:
        super().__init__("honeydue:kubernetes:CoreDns", name, None, opts)
        apps.DeploymentPatch(
            name,
            metadata={
                "name": "coredns",
                "namespace": "kube-system",
                "annotations": {
                    # A lost node may leave the second pod pending, which must not block an update.
                    "pulumi.com/skipAwait": "true",
                },
            },
            spec={"replicas": min(nodes, 2)},
            opts=pulumi.ResourceOptions(parent=self),
        )
        self.register_outputs({})
