"""Renders kubeconfig files."""

import base64
import hashlib
from collections.abc import Mapping
from typing import Any

from honeydue.production.k3s import go_yaml


def name_group(person: str, public_key: str) -> str:
    """Return an RBAC group name unique to this key, such as `honeydue:anna:5d41402abc4b2a76`."""
    return f"honeydue:{person}:{hashlib.sha256(public_key.encode()).hexdigest()[:16]}"


def render_kubeconfig(
    *,
    servers: Mapping[str, str],
    current: str = "",
    only_this_node: bool = False,
    server_ca: str,
    user: str,
    certificate: str,
    key: str,
    password: str = "",
    namespace: str = "",
) -> str:
    """Return a kubeconfig with one cluster entry and one context per control plane node.

    `servers` maps node names to public addresses. `current` selects the current context, and
    `only_this_node` omits all others. `password` is the K3s token's password, which is needed to
    list etcd members. The certificates and the key are PEM.
    """
    current = current or next(iter(servers))
    if only_this_node:
        servers = {current: servers[current]}
    ca = {"certificate-authority-data": _encode_base64(server_ca)}
    credentials = {
        "client-certificate-data": _encode_base64(certificate),
        "client-key-data": _encode_base64(key),
    }
    if password:
        credentials |= {"username": "server", "password": password}
    context = {"user": user}
    if namespace:
        context["namespace"] = namespace
    document: dict[str, Any] = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [
            {"name": node, "cluster": {"server": f"https://{address}:6443", **ca}}
            for node, address in servers.items()
        ],
        "contexts": [{"name": node, "context": {"cluster": node, **context}} for node in servers],
        "current-context": current,
        "users": [{"name": user, "user": credentials}],
    }
    return go_yaml.dump(document)


def _encode_base64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()
