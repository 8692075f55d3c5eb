"""Production at Cloudflare: the zone's TLS settings and the DNS records."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import pulumi

from honeydue.cloudflare import moving, taken
from honeydue.cloudflare.client import Cloudflare
from honeydue.cloudflare.dns import Dns, DnsArgs
from honeydue.cloudflare.guard import Guard
from honeydue.cloudflare.zone import Zone, ZoneArgs
from honeydue.hetzner.addresses import NodeAddress
from honeydue.settings import Settings


@dataclass(frozen=True, kw_only=True)
class EdgeArgs:
    settings: Settings
    addresses: Sequence[NodeAddress]


class Edge(pulumi.ComponentResource):
    zone: Zone
    urls: dict[str, str]
    """The public URLs of api, admin and landing."""

    def __init__(
        self, name: str, args: EdgeArgs, opts: pulumi.ResourceOptions | None = None
    ) -> None:
        super().__init__("honeydue:cloudflare:Edge", name, None, opts)
        self._name, self._args = name, args
        dns, child = args.settings.dns, pulumi.ResourceOptions(parent=self)
        self._token = args.settings.cloudflare_token.get_secret_value()
        zone_args = ZoneArgs(dns=dns, token=self._token, moving=args.settings.move is not None)
        self.zone = Zone(name, zone_args, child)
        Guard(name, args.settings, child)
        hosts = {"api": dns.api, "admin": dns.admin, "landing": dns.landing}
        self.urls = {what: f"https://{host}" for what, host in hosts.items()}
        self.register_outputs({"urls": self.urls})

    def send_users(self, servers: Mapping[str, pulumi.Resource], *, after: pulumi.Resource) -> None:
        """Makes the DNS records, once the nodes answer for these hosts (`after`).

        Pulumi orders deletions by direct dependencies only, so each record depends on the Ingress
        itself.
        """
        dns, move = self._args.settings.dns, self._args.settings.move
        hosts = {host: host for host in dns.hosts}
        ssl = self.zone.set_ssl(after=after)
        ready: pulumi.Input[pulumi.Resource] = ssl
        if move:
            renamed: pulumi.Output[Any] = ssl.urn.apply(lambda _: self._rename(move.users))
            ready = renamed.apply(lambda _: ssl)
            if move.users == "old":
                hosts = {host: moving.parked("new", host, dns.zone) for host in hosts}
        names = Dns(
            self._name,
            DnsArgs(
                zone_id=dns.zone_id,
                hosts=hosts,
                addresses=self._args.addresses,
                servers=servers,
                stack=self._args.settings.stack,
                after=(after, ready),
            ),
            pulumi.ResourceOptions(parent=self),
        )
        if pulumi.runtime.is_dry_run() and not move:
            taken.show(self._args.settings, names.records)

    async def _rename(self, to: str) -> None:
        """Renames the records of both clusters at once. Pulumi knows only ours, and would leave a
        host without any."""
        dns = self._args.settings.dns
        cloudflare = Cloudflare(self._token, dns.zone_id)
        names = moving.renames(await asyncio.to_thread(cloudflare.records), dns, to)
        if names:
            pulumi.log.warn(f"users go to the {to} cluster, as honeydue:move.users says")
        if not pulumi.runtime.is_dry_run():
            await asyncio.to_thread(cloudflare.rename, names)
