"""Simulates K3s's Helm job for Traefik, rendering HelmChartConfig values to objects.

Runs as `python -m rehearsal.traffic.chart` with the environment of the Job in cluster/helm.py.

Follows the parts of traefik/traefik-helm-chart that production uses. The real chart rejects many
misplaced values and silently ignores the rest. This one rejects them all.
"""

import copy
import os
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final

import yaml

from rehearsal.cluster.clients import Api, Refused
from rehearsal.tools.binaries import TRAEFIK_VERSION
from rehearsal.traffic.definitions import definitions

Object = dict[str, Any]

VERSION: Final = "40.1.7+up40.1.0"
IMAGE: Final = "rancher/mirrored-library-traefik"
NAMESPACE: Final = "kube-system"
DAEMON_SET: Final = f"/apis/apps/v1/namespaces/{NAMESPACE}/daemonsets/traefik"
DEFINITIONS: Final = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
PORTS: Final = {"metrics": 9100, "traefik": 8080, "web": 8000, "websecure": 8443}
PORT_OPTIONS: Final = (
    "forwardedHeaders.trustedIPs",
    "transport.respondingTimeouts.readTimeout",
    "transport.respondingTimeouts.idleTimeout",
    "transport.lifeCycle.requestAcceptGraceTimeout",
    "transport.lifeCycle.graceTimeOut",
)
"""The supported options of a Traefik port.

Each Helm value `ports.NAME.<option>` becomes the argument `--entryPoints.NAME.<option>`.
"""
NEEDED: Final = {
    "deployment.kind": "DaemonSet",
    "hostNetwork": True,
    "ingressClass.enabled": False,
    "providers.kubernetesIngress.publishedService.enabled": False,
    "rbac.enabled": False,
    "service.enabled": False,
}
"""Helm values that must be set this way, or the real chart would create unsimulated objects."""
ARGUMENTS: Final = (
    *("--api.dashboard=true", "--ping=true", "--log.level=INFO"),
    *("--metrics.prometheus=true", "--metrics.prometheus.entrypoint=metrics"),
    *("--providers.kubernetesingress", "--providers.kubernetesingress.allowEmptyServices=true"),
    "--entryPoints.websecure.http.tls=true",
)
"""The Traefik arguments that result from the Helm chart's default values."""


class InvalidValue(ValueError):  # noqa: N818 - named after the cause
    """A chart value is invalid or unsupported."""


class _Values:
    """A copy of the Helm values that is used to detect unsupported ones.

    Reading a value removes it, so any value that is left after rendering is unsupported.
    """

    def __init__(self, values: Mapping[str, Any]) -> None:
        self._left = copy.deepcopy(dict(values))

    def take(self, path: str, otherwise: Any = None) -> Any:
        *folders, name = path.split(".")
        at = self._left
        for folder in folders:
            at = at.get(folder) or {}
        return at.pop(name, otherwise)

    def refuse_the_rest(self) -> None:
        if left := ", ".join(_leaves(self._left)):
            raise InvalidValue(f"Traefik's chart {VERSION} does not support the values {left}")


def _leaves(values: Mapping[str, Any], above: str = "") -> Iterator[str]:
    for key, value in values.items():
        if isinstance(value, dict):
            yield from _leaves(value, f"{above}{key}.")
        else:
            yield f"{above}{key}"


def render(values: Mapping[str, Any]) -> dict[str, Object]:
    """Render Traefik's Helm values to Kubernetes objects, keyed by API path.

    Raises InvalidValue if a value is invalid or unsupported.
    """
    left = _Values(values)
    for path, needed in NEEDED.items():
        if (given := left.take(path)) != needed:
            raise InvalidValue(f"{path} is {given}: a rehearsal's Traefik needs {needed}")
    core = f"/api/v1/namespaces/{NAMESPACE}"
    volumes = left.take("volumes", [])
    options: dict[str, Object] = {
        f"{core}/serviceaccounts/traefik": {"apiVersion": "v1", "kind": "ServiceAccount"},
        DAEMON_SET: _daemon_set(left, volumes),
    }
    left.refuse_the_rest()
    for path, option in options.items():
        option.setdefault("metadata", {})["name"] = path.rpartition("/")[2]
    return options


def _arguments(left: _Values) -> Iterator[str]:
    for name, default in (("checkNewVersion", True), ("sendAnonymousUsage", False)):
        yield f"--global.{name}={str(left.take(f'global.{name}', default)).lower()}"
    for name, port in PORTS.items():
        address = f"{left.take(f'ports.{name}.hostIP', '')}:{left.take(f'ports.{name}.port', port)}"
        yield f"--entryPoints.{name}.address={address}/tcp"
        for path in PORT_OPTIONS:
            if value := left.take(f"ports.{name}.{path}"):
                text = ",".join(value) if isinstance(value, list) else value
                yield f"--entryPoints.{name}.{path}={text}"
    yield from ARGUMENTS
    namespaces = left.take("providers.kubernetesIngress.namespaces", [])
    yield f"--providers.kubernetesingress.namespaces={','.join(namespaces)}"
    if left.take("providers.kubernetesCRD.enabled", True):
        namespaces = left.take("providers.kubernetesCRD.namespaces", [])
        yield "--providers.kubernetescrd"
        yield "--providers.kubernetescrd.allowEmptyServices=true"
        yield f"--providers.kubernetescrd.namespaces={','.join(namespaces)}"
    yield from left.take("additionalArguments", [])


def _daemon_set(left: _Values, volumes: list[Object]) -> Object:
    labels = {"app.kubernetes.io/name": "traefik", "app.kubernetes.io/instance": "traefik"}
    if any(volume["type"] != "configMap" for volume in volumes):
        raise InvalidValue("a rehearsal's Traefik mounts only volumes of the type configMap")
    container = {
        "name": "traefik",
        "image": f"{IMAGE}:{TRAEFIK_VERSION}",
        "args": list(_arguments(left)),
        "readinessProbe": {
            "httpGet": {"path": "/ping", "port": PORTS["traefik"]},
            "initialDelaySeconds": 2,  # Traefik responds before it has loaded all routes.
        },
        "resources": left.take("resources", {}),
        "securityContext": left.take("securityContext", {}),
        "volumeMounts": [
            {"name": volume["name"], "mountPath": volume["mountPath"], "readOnly": True}
            for volume in volumes
        ],
    }
    spec = {
        "containers": [container],
        "hostNetwork": True,
        "dnsPolicy": left.take("deployment.dnsPolicy", "ClusterFirst"),
        "priorityClassName": "system-cluster-critical",
        "securityContext": left.take("podSecurityContext", {}),
        "serviceAccountName": "traefik",
        "terminationGracePeriodSeconds": left.take("deployment.terminationGracePeriodSeconds", 60),
        "tolerations": [{"key": "node-role.kubernetes.io/control-plane", "operator": "Exists"}],
        "volumes": [
            {"name": volume["name"], "configMap": {"name": volume["name"]}} for volume in volumes
        ],
    }
    return {
        "apiVersion": "apps/v1",
        "kind": "DaemonSet",
        "metadata": {"annotations": left.take("deployment.annotations", {}), "labels": labels},
        "spec": {
            "selector": {"matchLabels": labels},
            "updateStrategy": left.take("updateStrategy", {}),
            "template": {"metadata": {"labels": labels}, "spec": spec},
        },
    }


def main() -> int:
    """Apply the simulated Traefik Helm chart to the cluster, and return an exit code.

    Like rancher/klipper-helm, uninstall it after a failure if the failure policy is `reinstall`.
    """
    api = Api.of(Path(os.environ["KUBECONFIG"]).read_text())
    try:
        for definition in definitions():  # In K3s, the job of the chart traefik-crd comes first.
            api.apply(f"{DEFINITIONS}/{definition['metadata']['name']}", definition)
        objects = render(yaml.safe_load(os.environ["VALUES"]))
        for path, wanted in objects.items():
            api.apply(path, wanted)
    except (InvalidValue, Refused) as error:
        print(f"Error: UPGRADE FAILED: {error}")
        if os.environ["FAILURE_POLICY"] == "reinstall":
            api.delete(DAEMON_SET)
        return 1
    print('Release "traefik" has been upgraded. Happy Helming!')
    return 0


if __name__ == "__main__":
    sys.exit(main())
