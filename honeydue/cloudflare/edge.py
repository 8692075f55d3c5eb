"""Production at Cloudflare: the zone's TLS settings and the DNS records."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Literal

import pulumi
from pydantic import SecretStr

from honeydue import deployed
from honeydue.cloudflare.client import Cloudflare
from honeydue.cloudflare.dns import Dns, DnsArgs
from honeydue.cloudflare.guard import Guard, GuardArgs
from honeydue.cloudflare.taken import Claim
from honeydue.cloudflare.zone import OriginPair, Zone, ZoneArgs
from honeydue.config.settings import DnsSettings, OperatorNetwork
from honeydue.errors import NoAnswerError
from honeydue.hetzner.addresses import NodeAddress
from honeydue.mode import is_rollback
from honeydue.moving import records as moving


@dataclass(frozen=True, kw_only=True)
class EdgeArgs:
    dns: DnsSettings
    hosts: Sequence[str]
    token: SecretStr
    stack: str
    cluster: str
    operator_cidrs: Sequence[OperatorNetwork]
    users_at: Literal["old", "new"] | None
    """The cluster that users belong to during a move. None when there is no old cluster."""


class Edge(pulumi.ComponentResource):
    origin: OriginPair | None
    """The nodes' certificate. None when Cloudflare speaks http to them."""

    def __init__(
        self, name: str, args: EdgeArgs, opts: pulumi.ResourceOptions | None = None
    ) -> None:
        super().__init__("honeydue:cloudflare:Edge", name, None, opts)
        self._name, self._args = name, args
        dns, child = args.dns, pulumi.ResourceOptions(parent=self)
        self._token = args.token.get_secret_value()
        zone_args = ZoneArgs(
            dns=dns, hosts=args.hosts, token=self._token, moving=args.users_at is not None
        )
        self._zone = Zone(name, zone_args, child)
        self.origin = self._zone.origin
        guard_args = GuardArgs(
            dns=dns,
            token=self._token,
            stack=args.stack,
            cluster=args.cluster,
            operator_cidrs=args.operator_cidrs,
        )
        Guard(name, guard_args, child)
        self.register_outputs({})

    def send_users(
        self,
        addresses: Sequence[NodeAddress],
        servers: Mapping[str, pulumi.Resource],
        *,
        after: pulumi.Resource,
    ) -> None:
        """Makes the DNS records, once the nodes answer for these hosts (`after`).

        Pulumi orders deletions by direct dependencies only, so each record depends on the Ingress
        itself.
        """
        dns, users_at = self._args.dns, self._args.users_at
        hosts = {host: host for host in self._args.hosts}
        ssl = self._zone.set_ssl(after=after)
        ready: pulumi.Input[pulumi.Resource] = ssl
        if users_at and not is_rollback():
            renamed: pulumi.Output[Any] = ssl.urn.apply(lambda _: self._rename(users_at))
            ready = renamed.apply(lambda _: ssl)
        if users_at == "old":
            hosts = {host: moving.parked("new", host, dns.zone) for host in hosts}
        names = Dns(
            self._name,
            DnsArgs(
                zone_id=dns.zone_id,
                hosts=hosts,
                addresses=addresses,
                servers=servers,
                stack=self._args.stack,
                after=(after, ready),
            ),
            pulumi.ResourceOptions(parent=self),
        )
        if pulumi.runtime.is_dry_run() and not users_at and not is_rollback():
            claim = Claim(dns, self._args.hosts, self._args.stack, self._args.cluster)
            claim.check(self._token, names.records)

    async def _rename(self, to: str) -> None:
        """Renames the records of both clusters at once. Pulumi knows only ours, and would leave a
        host without any."""
        dns = self._args.dns
        cloudflare = Cloudflare(self._token, dns.zone_id)
        try:
            records = await asyncio.to_thread(
                Cloudflare(self._token, dns.zone_id, optional=True).records
            )
        except NoAnswerError as error:
            known = {record["name"] for record in await deployed.of_type(":DnsRecord")}
            if known and (to == "old") == known.isdisjoint(self._args.hosts):
                pulumi.log.warn(f"could not check where users are: {error.what}")
                return
            records = await asyncio.to_thread(cloudflare.records)
        names = moving.renames(records, dns.zone, self._args.hosts, to)
        if names:
            pulumi.log.warn(f"users go to the {to} cluster, as honeydue:move.users says")
        if not pulumi.runtime.is_dry_run():
            await asyncio.to_thread(cloudflare.rename, names)
