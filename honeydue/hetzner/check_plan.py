"""A preview's checks of the servers: its refusals and its warnings."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import count
from typing import Any, Final

import pulumi
from hcloud.server_types import ServerType
from hcloud.servers import Server
from pydantic import SecretStr

from honeydue.clients import state
from honeydue.clients.hetzner import CONSOLE, Hetzner
from honeydue.clients.objects import filled
from honeydue.clients.pulumi_internals import is_known
from honeydue.config.cluster import ClusterSettings
from honeydue.config.mode import is_rebuild, is_rollback
from honeydue.errors import NodeError, OpsError
from honeydue.hetzner import outage, stock
from honeydue.k3s.pki import Pki
from honeydue.k3s.releases import end_of_life_warning

NEW_ACCOUNT_LIMIT: Final = 5  # servers, according to user reports. No API shows the limit.


@dataclass(frozen=True)
class Project:
    """The servers in Hetzner's project: the `names` of all, and this stack's own by name."""

    names: frozenset[str]
    ours: Mapping[str, Server]

    @staticmethod
    def read(hetzner: Hetzner, labels: Mapping[str, str]) -> Project:
        servers = hetzner.servers()
        ours = {
            name: server
            for name, server in servers.items()
            if labels.items() <= filled(server.labels).items()
        }
        return Project(frozenset(servers), ours)

    @property
    def managers(self) -> Mapping[str, Server]:
        ours = self.ours.items()
        return {name: server for name, server in ours if filled(server.labels)["role"] == "manager"}


async def read_project(
    token: SecretStr, cluster: ClusterSettings, labels: Mapping[str, str]
) -> Project | None:
    """None when Hetzner does not answer and this run creates no server. Raises OpsError."""
    if is_rollback():
        return None
    secret = token.get_secret_value()
    try:
        return await asyncio.to_thread(Project.read, Hetzner(secret, optional=True), labels)
    except OpsError as error:
        if not new_servers(cluster):
            pulumi.log.warn(f"could not check the servers: {error.what}")
            return None
    return await asyncio.to_thread(Project.read, Hetzner(secret), labels)


def new_servers(cluster: ClusterSettings) -> set[str]:
    """The names of the servers that this run creates."""
    known = {server["name"] for server in state.of_type("server:Server")}
    return {node.name for node in cluster.nodes} - known - outage.skipped_servers(cluster).keys()


async def check(
    project: Project, cluster: ClusterSettings, k3s: str, pki: Pki, hetzner: Hetzner
) -> None:
    """All checks of a preview. Raises NodeError."""
    if not await is_known(pki.password):
        refuse_new_keys(project, pulumi.get_stack())
    refuse_changed(cluster, project)
    await describe_new(cluster, k3s, project, hetzner)


def refuse_new_keys(project: Project, stack: str) -> None:
    """Refuses a plan that makes the cluster's keys, while the cluster has servers."""
    if project.ours and not is_rebuild():  # A rebuild reinstalls them with the new keys.
        raise NodeError(
            f"this plan makes new keys for the cluster on {', '.join(sorted(project.ours))}, and "
            "would lose the way into it: this is another backend, or the state is lost",
            f"ops status --stack {stack}",
        )


def refuse_changed(cluster: ClusterSettings, project: Project) -> None:
    """A server stays what it was made as: Hetzner would switch it off for another type, and its
    addresses are bound to their location."""
    numbers = count(max(node.number for node in cluster.nodes) + 1)
    wrong = []
    for node in cluster.nodes:
        if server := project.ours.get(node.name):
            now = {
                "role": (filled(server.labels)["role"], node.role),
                "serverType": (filled(server.server_type).name, node.server_type),
                "location": (filled(server.location).name, cluster.location_of(node)),
            }
            if changes := [
                f"the {setting} of {node.name} is {old}, and cannot become {new}"
                for setting, (old, new) in now.items()
                if old != new
            ]:
                wrong.append(
                    f"{'; '.join(changes)}\n  fix: call it {cluster.name}-{next(numbers)} in the "
                    f"settings. This new server joins, and then {node.name} leaves. To keep the "
                    "server instead, write its current values into honeydue:cluster.nodes"
                )
    if wrong:
        raise NodeError("\n\n".join(wrong))


async def describe_new(
    cluster: ClusterSettings, k3s: str, project: Project, hetzner: Hetzner
) -> None:
    """Says what the new servers cost. Warns when they are sold out, or their K3s is old."""
    if not project.ours and (old := end_of_life_warning(k3s)):
        pulumi.log.warn(f"{old}\n  fix: pulumi config rm honeydue:k3s && ops init")
    created = new_servers(cluster) - project.names
    new = {
        node.name: (node.server_type, cluster.location_of(node))
        for node in cluster.nodes
        if node.name in created
    }
    if new and len(project.names) <= NEW_ACCOUNT_LIMIT < len(project.names) + len(new):
        pulumi.log.warn(
            f"the project will have {len(project.names) + len(new)} servers, and a new account may "
            f"be limited to {NEW_ACCOUNT_LIMIT}\n  fix: check Limits at {CONSOLE}"
        )
    if new:
        with suppress(OpsError):
            types = await asyncio.to_thread(hetzner.server_types)
            for warning in sold_out(new, types):
                pulumi.log.warn(warning)
            pricing = await asyncio.to_thread(hetzner.pricing)
            pulumi.log.info(
                f"The new servers cost {pricing['currency']} {cost(new, pricing):.2f} a month "
                "with their addresses (today's prices, without VAT)."
            )


def sold_out(wanted: Mapping[str, tuple[str, str]], types: Sequence[ServerType]) -> Iterator[str]:
    """Names the server types that are sold out, and the alternatives. `wanted`: node → its server
    type and location."""
    for name, placement in wanted.items():
        if not stock.is_available(stock.Placement(*placement), types):
            offers = stock.alternatives(stock.Placement(*placement), types)
            listed = ", ".join(f"{one.placement} ({one.price:.2f} a month)" for one in offers)
            yield (
                f"{stock.Placement(*placement)} is unavailable for {name}\n"
                f"  fix: set another serverType or location: {listed or 'there is none today'}"
            )


def cost(wanted: Mapping[str, tuple[str, str]], pricing: Mapping[str, Any]) -> float:
    """The price of a month for these servers and their IPv4 addresses."""
    return sum(
        stock.monthly_price(product["prices"], location)
        for server_type, location in wanted.values()
        for product in (*pricing["server_types"], *pricing["primary_ips"])
        if product.get("name") == server_type or product.get("type") == "ipv4"
    )
