"""The Helm values that turn K3s's packaged Traefik into the one that production has.

They suit the charts 40 (K3s v1.36) and 41 (v1.37). K3s merges them over its own values (image,
tolerations, priority system-cluster-critical).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

import yaml

from honeydue.cloudflare.origin_pull import ORIGIN_PULL_CA
from honeydue.config import versions
from honeydue.config.hashing import content_hash
from honeydue.config.timeouts import (
    POD_IDLE_SECONDS,
    TRAEFIK_DRAIN_SECONDS,
    TRAEFIK_IDLE_SECONDS,
    UPLOAD_SECONDS,
)
from honeydue.k3s.releases import numbers

VALUES: Final = "honeydue/values"
"""An annotation of Traefik's DaemonSet: the hash of the values that it was made with."""
DYNAMIC: Final = "traefik-file-provider"
"""The ConfigMap with Traefik's dynamic configuration."""
_DYNAMIC_FOLDER: Final = "/etc/traefik/dynamic"


def traefik_values(*, namespace: str, trusted_ips: Sequence[str], k3s: str) -> dict[str, Any]:
    """Values for a Traefik on each node that answers on the node's own 80 and 443.

    `namespace`: where it reads Ingresses. `trusted_ips`: Cloudflare's ranges; only from them are
    X-Forwarded-* headers believed. `k3s`: its version. There is no redirect to https here: with
    Cloudflare's flexible mode the origin is asked over http, and a redirect would loop for ever
    (Cloudflare's "always use https" does it at the edge).
    """

    def public(port: int) -> dict[str, Any]:  # anew for each: a shared one becomes a YAML anchor
        return {
            "port": port,
            "forwardedHeaders": {"trustedIPs": sorted(trusted_ips)},
            "transport": {
                "respondingTimeouts": {
                    "readTimeout": f"{UPLOAD_SECONDS}s",
                    "idleTimeout": f"{TRAEFIK_IDLE_SECONDS}s",
                },
                # The port closes at once, so that Cloudflare asks another node. With a
                # requestAcceptGraceTimeout it would stay open, and get new requests to the end.
                "lifeCycle": {"graceTimeOut": f"{TRAEFIK_DRAIN_SECONDS}s"},
            },
        }

    values: dict[str, Any] = {
        "deployment": {
            "kind": "DaemonSet",
            # In the host's network DNS would otherwise be the host's, not the cluster's.
            "dnsPolicy": "ClusterFirstWithHostNet",
            "terminationGracePeriodSeconds": TRAEFIK_DRAIN_SECONDS + 10,
        },
        # A Traefik that restarts refuses users, and then answers 404 for a second. So new values
        # reach a node's Traefik when `ops nodes` has taken the node out of DNS.
        "updateStrategy": {"type": "OnDelete"},
        # The access log is `logs` in chart 40 and `accessLog` in 41, and each refuses or ignores
        # the other's. These arguments suit both.
        "additionalArguments": [
            "--accesslog=true",
            "--accesslog.format=json",
            "--accesslog.fields.defaultmode=keep",
            "--accesslog.fields.headers.defaultmode=drop",
            _without_queries(k3s),
            *_whole_segments(k3s),
            # By these two, `status` tells an application's error from a broken-off upload.
            "--accesslog.fields.headers.names.Content-Length=keep",
            "--accesslog.fields.headers.names.Content-Type=keep",
            f"--serversTransport.forwardingTimeouts.idleConnTimeout={POD_IDLE_SECONDS}s",
            "--providers.kubernetesIngress.disableClusterScopeResources=true",
            "--providers.kubernetesCRD.disableClusterScopeResources=true",
            f"--providers.file.directory={_DYNAMIC_FOLDER}",
        ],
        # `providers.file.content` is a string in chart 40 and an object in 41.
        "volumes": [{"name": DYNAMIC, "type": "configMap", "mountPath": _DYNAMIC_FOLDER}],
        "hostNetwork": True,
        "ports": {
            "web": public(80),
            "websecure": public(443),
            # Health and metrics, 8080 and 9100: in the host's network they would be public. The
            # chart gives kubelet's probes the same address, and kubelet is on the node.
            "traefik": {"hostIP": "127.0.0.1"},
            "metrics": {"hostIP": "127.0.0.1"},
        },
        "providers": {
            "kubernetesIngress": {
                "namespaces": [namespace],
                # There is no LoadBalancer whose address it could publish.
                "publishedService": {"enabled": False},
            },
            "kubernetesCRD": {"enabled": True, "namespaces": [namespace]},  # for middlewares
        },
        # The chart's role reads every Secret of the cluster. Traefik has one of ours (traefik.py).
        # It has no right to look up an IngressClass, and takes every Ingress that names none.
        "rbac": {"enabled": False},
        "ingressClass": {"enabled": False},
        # servicelb is off and DNS points at the nodes: a LoadBalancer would stay pending for ever.
        "service": {"enabled": False},
        "global": {"checkNewVersion": False},
        "resources": {
            "requests": {"cpu": "100m", "memory": "256Mi"},
            "limits": {"memory": "256Mi"},
        },
        # Ports below 1024 in the host's network: an added capability does not reach a process that
        # is not root (it is not made ambient), so it is root, and of root's powers it keeps this
        # one.
        "securityContext": {
            "allowPrivilegeEscalation": False,
            "readOnlyRootFilesystem": True,
            "capabilities": {"drop": ["ALL"], "add": ["NET_BIND_SERVICE"]},
        },
        "podSecurityContext": {
            "runAsUser": 0,
            "runAsGroup": 0,
            "runAsNonRoot": False,
            "seccompProfile": {"type": "RuntimeDefault"},
        },
    }
    values["deployment"]["annotations"] = {VALUES: content_hash(values)}
    return values


def _without_queries(k3s: str) -> str:
    """A query may have a token. Before 3.7.3, Traefik can only leave out the path with it, and does
    not start with the newer argument."""
    _, minor, patch, *_ = numbers(k3s)
    if minor >= 34 and patch >= versions.TRAEFIK_DROPS_QUERIES_SINCE.get(f"v1.{minor}", 0):
        return "--accesslog.fields.queryparameters.defaultmode=drop"
    return "--accesslog.fields.names.RequestPath=drop"


def _whole_segments(k3s: str) -> list[str]:
    """By default `/app` also matches `/apple`. Traefik has had this option since version 3.5."""
    is_supported = numbers(k3s) >= [1, 34, 2]
    return ["--providers.kubernetesIngress.strictPrefixMatching=true"] if is_supported else []


def dynamic_configuration(*, origin_pull: bool = True) -> dict[str, str]:
    """Return its files. With `origin_pull`, port 443 requires Cloudflare's client certificate."""
    only_cloudflare = {
        "caFiles": [ORIGIN_PULL_CA],
        "clientAuthType": "RequireAndVerifyClientCert",
    }
    default = {"clientAuth": only_cloudflare} if origin_pull else {"minVersion": "VersionTLS12"}
    options = {"tls": {"options": {"default": default}}}
    return {"config.yml": yaml.safe_dump(options)}
