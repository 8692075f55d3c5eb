"""Kubeconfigs and the API client. They are made from keys and addresses, so they exist before the
first server."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from typing import Any

import pulumi

from honeydue.errors import NoAnswerError
from honeydue.hetzner.addresses import NodeAddress
from honeydue.k3s.cluster import Cluster, Node
from honeydue.k3s.kubeconfig import kubeconfig
from honeydue.k3s.pki import Pki
from honeydue.settings import ClusterSettings


class Access:
    """All outputs are unknown in the first preview."""

    cluster: pulumi.Output[Cluster]
    nodes: pulumi.Output[Mapping[str, Node]]
    """The cluster's nodes when this run began. Empty when it does not answer."""
    admin: pulumi.Output[str]
    """The kubeconfig of the verbs. No rule in the cluster can refuse it."""
    context: pulumi.Output[str]
    """The kubeconfig of Pulumi's provider. It names only one manager, so adding a node does not
    change the provider."""

    def __init__(
        self, settings: ClusterSettings, addresses: Sequence[NodeAddress], pki: Pki
    ) -> None:
        managers = [node.name for node in settings.managers]
        public = {node.name: node.ipv4 for node in addresses if node.name in managers}
        servers: pulumi.Output[Any] = pulumi.Output.from_input(_known(public))
        self._where = {"servers": servers, "server_ca": pki.server_ca}
        admin = {"user": "system:admin", "certificate": pki.admin_certificate, "key": pki.admin_key}
        self.admin = self._text(**admin, password=pki.password)
        self.cluster = self.admin.apply(Cluster)
        self.nodes = self.cluster.apply(_look)
        self._entry = pulumi.Output.all(servers, self.nodes).apply(lambda both: _healthy(*both))
        self.context = self._text(**admin, opens=self._entry, alone=True)

    def kubeconfig(
        self, user: str, certificate: pulumi.Output[str], key: pulumi.Output[str]
    ) -> pulumi.Output[str]:
        """A person's kubeconfig. Certificate and key are PEM."""
        return self._text(user=user, certificate=certificate, key=key, opens=self._entry)

    def _text(self, **login: Any) -> pulumi.Output[str]:
        known = pulumi.Output.all(**self._where, **login)
        return pulumi.Output.secret(known.apply(lambda values: kubeconfig(**values)))


async def _known(managers: Mapping[str, pulumi.Output[str]]) -> dict[str, pulumi.Output[str]]:
    """A preview leaves out managers without an address yet: one unknown address makes the whole
    kubeconfig unknown, and each object of the cluster would be shown as perhaps changed. In the
    first preview all are unknown."""
    known = {name: ipv4 for name, ipv4 in managers.items() if await ipv4.is_known()}
    return known or dict(managers)


async def _look(cluster: Cluster) -> Mapping[str, Node]:
    try:
        return await asyncio.to_thread(cluster.nodes)
    except NoAnswerError:
        return {}


def _healthy(servers: Mapping[str, str], nodes: Mapping[str, Node]) -> str:
    """The manager that is asked from now on: with a dead one, `up` could change nothing."""
    healthy = [name for name in servers if name in nodes and not nodes[name].problem]
    return [*healthy, *servers][0]
