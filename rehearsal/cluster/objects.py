"""Kubernetes objects that K3s itself makes: the Node, the packaged components. Pure
but for `install_packaged`."""

import re
import uuid
from typing import Any, Final

from rehearsal.clouds.machines import Machine
from rehearsal.cluster.boot import AgentConfig
from rehearsal.cluster.clients import Api, now
from rehearsal.kubelet.router import DNS

USABLE_MEMORY: Final = 0.95
"""Of a server's nominal memory, what Linux reports: the kernel keeps some (8 GB: 7.6 GiB)."""

Object = dict[str, Any]


# --- the Node --------------------------------------------------------------------------------


def node(config: AgentConfig, *, agent: bool) -> Object:
    """As kubelet and K3s's cloud controller register a server with embedded etcd, or an agent.

    K3s gives no `node-role.kubernetes.io/master` any more (k3s-io/k3s issue 11117), and its
    cloud controller knows neither region nor zone.
    """
    labels = {
        "kubernetes.io/arch": "amd64",
        "kubernetes.io/os": "linux",
        "kubernetes.io/hostname": config.node_name,
    }
    if not agent:
        roles = ("control-plane", "etcd")
        labels |= {f"node-role.kubernetes.io/{role}": "true" for role in roles}
    return {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {
            "name": config.node_name,
            "labels": labels,
            "finalizers": [] if agent else ["wrangler.cattle.io/managed-etcd-controller"],
        },
        "spec": {"providerID": f"k3s://{config.node_name}"},
    }


def node_status(machine: Machine, config: AgentConfig, version: str, *, agent: bool) -> Object:
    """`version`: K3s's, as the kubelet says it (v1.34.6+k3s1). The kubelet adds its
    conditions and its port."""
    cores, mebibytes = machine.cores * 1000, int(machine.memory_gb * 1024 * USABLE_MEMORY)
    capacity = {
        "cpu": f"{cores}m",
        "memory": f"{mebibytes}Mi",
        "pods": "110",
        "ephemeral-storage": f"{machine.disk_gb}G",
    }
    # Without what the kubelet keeps for the system, and what evictions keep free.
    reserved = " ".join(config.kubelet_arg)
    cores -= sum(map(int, re.findall(r"cpu=(\d+)m", reserved)))
    mebibytes -= sum(map(int, re.findall(r"memory(?:=|\.available<)(\d+)Mi", reserved)))
    info = dict.fromkeys(("osImage", "kernelVersion", "containerRuntimeVersion"), "rehearsal")
    return {
        "addresses": [
            {"type": "InternalIP", "address": config.node_ip},
            {"type": "ExternalIP", "address": config.node_external_ip},
            {"type": "Hostname", "address": config.node_name},
        ],
        "capacity": capacity,
        "allocatable": capacity | {"cpu": f"{cores}m", "memory": f"{mebibytes}Mi"},
        "conditions": [] if agent else [_voter_condition()],
        "nodeInfo": {
            **info,
            "architecture": "amd64",
            "operatingSystem": "linux",
            "kubeletVersion": version,
            "kubeProxyVersion": version,
            "machineID": str(machine.id),
            "systemUUID": str(machine.id),
            "bootID": str(uuid.uuid4()),
        },
    }


def _voter_condition() -> Object:
    """K3s's word on this member; source: k3s-io/k3s pkg/etcd/etcd.go (EtcdIsVoter)."""
    since = now()
    return {
        "type": "EtcdIsVoter",
        "status": "True",
        "reason": "MemberNotLearner",
        "message": "Node is a voting member of the etcd cluster",
        "lastHeartbeatTime": since,
        "lastTransitionTime": since,
    }


# --- packaged components ---------------------------------------------------------------------

_DEPLOYMENTS: Final = "/apis/apps/v1/namespaces/kube-system/deployments"
LAST_PACKAGED: Final = f"{_DEPLOYMENTS}/coredns"
"""Who finds it knows that all that `install_packaged` makes is there."""


def install_packaged(api: Api) -> None:
    """What K3s leaves in a cluster, as far as the program uses it: the definition of
    HelmChartConfig, and CoreDNS."""
    api.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", _helm_chart_config())
    api.create("/api/v1/namespaces/kube-system/services", _dns_service())
    api.create(_DEPLOYMENTS, _coredns())


def _helm_chart_config() -> Object:
    """With the fields that the program uses (docs.k3s.io/add-ons/helm). Others are refused."""
    policy = {"type": "string", "enum": ["abort", "reinstall", "retry"], "default": "reinstall"}
    fields = {"valuesContent": {"type": "string"}, "failurePolicy": policy}
    schema = {"type": "object", "properties": {"spec": {"type": "object", "properties": fields}}}
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
    return {
        "metadata": {"name": "helmchartconfigs.helm.cattle.io"},
        "spec": {
            "group": "helm.cattle.io",
            "scope": "Namespaced",
            "names": {"kind": "HelmChartConfig", "plural": "helmchartconfigs"},
            "versions": [version],
        },
    }


def _dns_service() -> Object:
    ports = [{"name": name.lower(), "protocol": name, "port": 53} for name in ("UDP", "TCP")]
    spec = {"clusterIP": DNS, "selector": {"k8s-app": "kube-dns"}, "ports": ports}
    return {"metadata": {"name": "kube-dns"}, "spec": spec}


def _coredns() -> Object:
    """What matters of K3s's manifest: no number of replicas, and never two on one node."""
    labels = {"k8s-app": "kube-dns"}
    spread = {
        "maxSkew": 1,
        "topologyKey": "kubernetes.io/hostname",
        "whenUnsatisfiable": "DoNotSchedule",
        "labelSelector": {"matchLabels": labels},
    }
    container = {
        "name": "coredns",
        "image": "rancher/mirrored-coredns-coredns:1.14.2",
        "readinessProbe": {"tcpSocket": {"port": 53}, "periodSeconds": 2},
        "resources": {"limits": {"memory": "170Mi"}, "requests": {"cpu": "100m", "memory": "70Mi"}},
    }
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "coredns", "namespace": "kube-system", "labels": labels},
        "spec": {
            "selector": {"matchLabels": labels},
            "template": {
                "metadata": {"labels": labels},
                "spec": {"containers": [container], "topologySpreadConstraints": [spread]},
            },
        },
    }
