"""Runs K3s's bundled CoreDNS on every node, and makes pods query their own node's."""

from __future__ import annotations

import pulumi
from pulumi_kubernetes.apps import v1 as apps
from pulumi_kubernetes.core import v1 as core
from pulumi_kubernetes.meta.v1 import ObjectMetaPatchArgsDict

from honeydue.clients.kubernetes.client import SYSTEM


class CoreDns(pulumi.ComponentResource):
    """Patches that keep queries away from a silent node, which stays in a Service for a minute.

    K3s reapplies its manifest at every start. That manifest sets none of these fields, so the
    patches survive (k3s-io/k3s, issue 1606).
    """

    def __init__(self, name: str, nodes: int, opts: pulumi.ResourceOptions) -> None:
        super().__init__("honeydue:kubernetes:CoreDns", name, None, opts)
        spec: apps.DeploymentSpecPatchArgsDict = {"replicas": nodes}
        if nodes > 1:
            spec["template"] = {"spec": {"affinity": {"pod_anti_affinity": _one_per_node()}}}
        child = pulumi.ResourceOptions(parent=self)
        pods = apps.DeploymentPatch(name, metadata=_metadata("coredns"), spec=spec, opts=child)
        core.ServicePatch(
            f"{name}-service",
            metadata=_metadata("kube-dns"),
            spec={"traffic_distribution": "PreferSameNode"},
            opts=child.merge(pulumi.ResourceOptions(depends_on=[pods])),
        )
        self.register_outputs({})


def _one_per_node() -> core.PodAntiAffinityPatchArgsDict:
    """Return the rule that allows one CoreDNS pod on each node.

    It keeps a removed node's pod pending, so that the node's replacement gets it.
    """
    term: core.PodAffinityTermPatchArgsDict = {
        "topology_key": "kubernetes.io/hostname",
        "label_selector": {"match_labels": {"k8s-app": "kube-dns"}},
    }
    return {"required_during_scheduling_ignored_during_execution": [term]}


def _metadata(name: str) -> ObjectMetaPatchArgsDict:
    # A lost node leaves a pod pending, which must not block an update.
    return {"name": name, "namespace": SYSTEM, "annotations": {"pulumi.com/skipAwait": "true"}}
