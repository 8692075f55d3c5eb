"""The patches of K3s's CoreDNS."""

from __future__ import annotations

from tests.support.declared import declared


def test_each_node_has_its_own_coredns_and_prefers_it() -> None:
    affinity = declared().named("coredns").inputs["spec"]["template"]["spec"]["affinity"]
    (term,) = affinity["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
    assert term["topologyKey"] == "kubernetes.io/hostname"
    assert term["labelSelector"] == {"matchLabels": {"k8s-app": "kube-dns"}}
    service = declared().named("coredns-service")
    assert service.inputs["spec"]["trafficDistribution"] == "PreferSameNode"
