"""The top-level Cloudflare component: the zone's TLS settings and DNS records."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

import pulumi

from honeydue.config.models.dns import DnsSettings
from honeydue.production.cloudflare.credentials import refuse_other_credentials
from honeydue.production.cloudflare.records import Dns, DnsArgs
from honeydue.production.cloudflare.zone import Zone, ZoneArgs
from honeydue.production.hetzner.addresses import NodeAddress


@dataclass(frozen=True, kw_only=True)
class EdgeArgs:
    dns: DnsSettings
    is_offline: bool
    hosts: Sequence[str]
    stack: str
    shared: bool
    """True if the old cluster of a move also uses the zone (docs/moving-in.md)."""
    parked: Mapping[str, str]
    """During a move, maps each hostname that the old cluster serves to a temporary DNS name.

    This cluster's records use the temporary name until `ops move` switches the traffic.
    """


class Edge(pulumi.ComponentResource):
    """The Cloudflare zone's TLS settings.

    Call `route_traffic` later to add the DNS records.
    """

    def __init__(
        self, name: str, args: EdgeArgs, opts: pulumi.ResourceOptions | None = None
    ) -> None:
        guarded = refuse_other_credentials()
        super().__init__("honeydue:cloudflare:Edge", name, None, guarded.merge(opts))
        self._name = name
        self._args = args
        dns = args.dns
        child = pulumi.ResourceOptions(parent=self)
        zone_args = ZoneArgs(dns=dns, hosts=args.hosts, shared=args.shared)
        self.zone = Zone(name, zone_args, child)
        self.register_outputs({})

    def route_traffic(
        self,
        addresses: Sequence[NodeAddress],
        servers: Mapping[str, pulumi.Resource],
        *,
        after: pulumi.Resource,
        down: Collection[str] = (),
    ) -> None:
        """Create the DNS records that point the public hostnames to the nodes.

        `after` is a resource that is ready once the nodes can serve traffic. Each record depends on
        `after` directly, because Pulumi ignores indirect dependencies when it orders deletions.
        """
        hosts = {host: self._args.parked.get(host, host) for host in self._args.hosts}
        ssl = self.zone.set_ssl(after=after)
        Dns(
            self._name,
            DnsArgs(
                zone_id=self._args.dns.zone_id,
                is_offline=self._args.is_offline,
                hosts=hosts,
                addresses=addresses,
                servers=servers,
                down=down,
                stack=self._args.stack,
                after=(after, ssl),
            ),
            pulumi.ResourceOptions(parent=self),
        )
