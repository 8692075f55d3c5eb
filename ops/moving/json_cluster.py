"""An untyped Kubernetes client, because the old cluster may contain objects of any kind."""

from __future__ import annotations

import re
from collections import defaultdict
from typing import Any, Final

from honeydue.clients.kubernetes.client import NAMESPACE, Kubernetes

_GROUPS: Final = {
    **dict.fromkeys(("Deployment", "ReplicaSet", "DaemonSet", "StatefulSet"), "apis/apps"),
    **dict.fromkeys(("Job", "CronJob"), "apis/batch"),
    **dict.fromkeys(("Ingress", "NetworkPolicy"), "apis/networking.k8s.io"),
    **dict.fromkeys(("Role", "RoleBinding"), "apis/rbac.authorization.k8s.io"),
    **dict.fromkeys(("ClusterRole", "ClusterRoleBinding"), "apis/rbac.authorization.k8s.io"),
}

JsonObject = Any  # a Kubernetes object as JSON


class JsonCluster:
    """Reads and patches Kubernetes objects as JSON.

    Methods raise UnreachableError if no API server responds, and OpsError if a request is rejected.
    """

    def __init__(self, client: Kubernetes) -> None:
        self.client = client
        self.try_request = client.try_request
        self.request = client.request

    def get(self, *kinds: str, namespace: str = NAMESPACE) -> dict[str, list[JsonObject]]:
        return defaultdict(list, {kind: self.all(kind, namespace) for kind in kinds})

    def all(self, kind: str, namespace: str = NAMESPACE) -> list[JsonObject]:
        return list(self.request("GET", path(kind, "", namespace)).json["items"])

    def find(self, kind: str, name: str, namespace: str = NAMESPACE) -> JsonObject:
        """Return the Kubernetes object as JSON, or None if it does not exist."""
        response = self.request("GET", path(kind, name, namespace), also_ok=(404,))
        return response.json if response.ok else None

    def patch(self, kind: str, name: str, namespace: str = NAMESPACE, **fields: Any) -> None:
        self.request("PATCH", path(kind, name, namespace), fields)


def path(kind: str, name: str = "", namespace: str = NAMESPACE) -> str:
    """Return the API path of an object or a collection. An empty namespace means all namespaces."""
    inside = f"/namespaces/{namespace}" if namespace and kind not in ("Node", "Namespace") else ""
    plural = re.sub("y$", "ie", kind.lower()) + ("es" if kind.endswith("s") else "s")
    return f"/{_GROUPS.get(kind, 'api')}/v1{inside}/{plural}/{name}".rstrip("/")


def dig(value: Any, *keys: str | int) -> Any:
    """Return `value[a][b]…`, or None if a key is missing."""
    for key in keys:
        try:
            value = value[key]
        except (LookupError, TypeError):
            return None
    return value


def name_of(item: JsonObject) -> str:
    return str(dig(item, "metadata", "name"))


def is_true(item: JsonObject, kind: str) -> bool:
    """Return whether the object's condition of this type, such as `Ready`, is true."""
    conditions = dig(item, "status", "conditions") or ()
    return any((entry["type"], entry["status"]) == (kind, "True") for entry in conditions)
