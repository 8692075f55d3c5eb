"""The program's way into the cluster: made of keys and addresses, so known before a node boots."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from typing import Any

import pulumi

from honeydue.errors import NoAnswerError
from honeydue.hetzner.addresses import NodeAddress
from honeydue.k3s.cluster import Cluster, Node, trust
from honeydue.k3s.kubeconfig import kubeconfig
from honeydue.k3s.pki import Pki
from honeydue.settings import Cluster as Settings


class Access:
    """All outputs are unknown in the first preview."""

    cluster: pulumi.Output[Cluster]
    nodes: pulumi.Output[Mapping[str, Node]]
    """What the cluster had when this run began; {} when it does not answer."""
    admin: pulumi.Output[str]
    """The kubeconfig of the verbs. No rule in the cluster can refuse it."""
    context: pulumi.Output[str]
    """Pulumi's: of one manager alone, so that another node does not change it."""

    def __init__(self, settings: Settings, addresses: Sequence[NodeAddress], pki: Pki) -> None:
        managers = [node.name for node in settings.managers]
        public = {node.name: node.ipv4 for node in addresses if node.name in managers}
        self._pki = pki
        self._servers: pulumi.Output[Any] = pulumi.Output.from_input(_known(public))
        admin = ("system:admin", pki.admin_certificate, pki.admin_key)
        self.cluster = pulumi.Output.all(
            self._servers, pki.server_ca, *admin[1:], pki.password
        ).apply(lambda known: _open(*known))
        self.nodes = self.cluster.apply(_look)
        self._opens = pulumi.Output.all(self._servers, self.nodes).apply(lambda v: _healthy(*v))
        one = pulumi.Output.all(self._servers, self._opens).apply(lambda v: {v[1]: v[0][v[1]]})
        self.admin = self._text(self._servers, *admin, pki.password)
        self.context = self._text(one, *admin)

    def kubeconfig(
        self, user: str, certificate: pulumi.Output[str], key: pulumi.Output[str]
    ) -> pulumi.Output[str]:
        """A person's. PEM; secret."""
        return self._text(self._servers, user, certificate, key)

    def _text(
        self,
        servers: pulumi.Output[dict[str, str]],
        user: str,
        certificate: pulumi.Output[str],
        key: pulumi.Output[str],
        password: pulumi.Input[str] = "",
    ) -> pulumi.Output[str]:
        known = pulumi.Output.all(
            servers=servers,
            opens=self._opens,
            server_ca=self._pki.server_ca,
            user=user,
            certificate=certificate,
            key=key,
            password=password,
        )
        return pulumi.Output.secret(known.apply(lambda values: kubeconfig(**values)))


async def _known(managers: Mapping[str, pulumi.Output[str]]) -> dict[str, pulumi.Output[str]]:
    """A preview leaves out managers without an address yet: one unknown address makes the whole
    kubeconfig unknown, and each object of the cluster would be shown as perhaps changed. In the
    first preview all are unknown."""
    known = {name: ipv4 for name, ipv4 in managers.items() if await ipv4.is_known()}
    return known or dict(managers)


def _open(servers: Mapping[str, str], ca: str, certificate: str, key: str, token: str) -> Cluster:
    return Cluster(servers, trust(server_ca=ca, certificate=certificate, key=key), token)


async def _look(cluster: Cluster) -> Mapping[str, Node]:
    try:
        return await asyncio.to_thread(cluster.nodes)
    except NoAnswerError:
        return {}


def _healthy(servers: Mapping[str, str], nodes: Mapping[str, Node]) -> str:
    """The manager that is asked from now on: with a dead one, `up` could change nothing."""
    healthy = [name for name in servers if name in nodes and not nodes[name].problem]
    return [*healthy, *servers][0]
