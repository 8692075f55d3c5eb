"""The Kubernetes objects that K3s creates itself: Nodes and bundled add-ons such as CoreDNS.

Only the functions that take an `Api` have effects.
"""

import re
import uuid
from typing import Any, Final

from rehearsal.clouds.machines import Machine
from rehearsal.cluster.boot import AgentConfig
from rehearsal.cluster.clients import Api, now
from rehearsal.kubelet.router import DNS

USABLE_MEMORY: Final = 0.95
"""The fraction of nominal memory that Linux reports as usable (7.6 GiB of 8 GB)."""

Object = dict[str, Any]


# --- the Node --------------------------------------------------------------------------------


def node(config: AgentConfig, *, agent: bool) -> Object:
    """Return the Node object that K3s registers for a control plane node or an agent.

    K3s no longer sets `node-role.kubernetes.io/master` (k3s-io/k3s issue 11117), and its cloud
    controller sets no region or zone.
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
    """Return the initial Node status for a K3s `version` such as v1.34.6+k3s1.

    The kubelet adds its conditions and port later.
    """
    cores, mebibytes = machine.cores * 1000, int(machine.memory_gb * 1024 * USABLE_MEMORY)
    capacity = {
        "cpu": f"{cores}m",
        "memory": f"{mebibytes}Mi",
        "pods": "110",
        "ephemeral-storage": f"{machine.disk_gb}G",
    }
    # Subtract system reservations and eviction thresholds.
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
    """Return the EtcdIsVoter condition that K3s sets (k3s-io/k3s, pkg/etcd/etcd.go)."""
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
_DNS_SERVICE: Final = "/api/v1/namespaces/kube-system/services/kube-dns"
LAST_PACKAGED: Final = f"{_DEPLOYMENTS}/coredns"
"""The last object that `install_packaged` creates. If it exists, installation is complete."""


def install_packaged(api: Api) -> None:
    """Install the K3s add-ons that the Pulumi program needs: HelmChartConfig's CRD and CoreDNS."""
    api.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", _helm_chart_config())
    api.create("/api/v1/namespaces/kube-system/services", _dns_service())
    api.create(_DEPLOYMENTS, _coredns())


def reapply_packaged(api: Api) -> None:
    """Reset the fields that CoreDNS's manifest sets, as K3s does whenever a manager starts."""
    api.call("PATCH", _DNS_SERVICE, _dns_service(), "application/merge-patch+json")
    api.patch(LAST_PACKAGED, _coredns())


def _helm_chart_config() -> Object:
    """Return the HelmChartConfig CRD, with only the fields that the Pulumi program uses.

    See docs.k3s.io/add-ons/helm.
    """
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
    """Return a minimal version of K3s's CoreDNS Deployment: replicas unset, spread over nodes."""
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
            "strategy": {"rollingUpdate": {"maxUnavailable": 1}},
            "template": {
                "metadata": {"labels": labels},
                "spec": {
                    "containers": [container],
                    "topologySpreadConstraints": [spread],
                    "priorityClassName": "system-cluster-critical",
                },
            },
        },
    }
