"""The top-level Cloudflare component: the zone's TLS settings and DNS records."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

import pulumi

from honeydue.config.models.settings import Settings
from honeydue.production.cloudflare.credentials import refuse_other_credentials
from honeydue.production.cloudflare.records import Dns, DnsArgs
from honeydue.production.cloudflare.zone import Zone
from honeydue.production.hetzner.addresses import NodeAddress


@dataclass(frozen=True, kw_only=True)
class EdgeArgs:
    settings: Settings
    is_offline: bool
    parked: Mapping[str, str]
    """During a move, maps each hostname that the old cluster serves to a temporary DNS name.

    This cluster's records use the temporary name until `ops move` switches the traffic.
    """


class Edge(pulumi.ComponentResource):
    """The Cloudflare zone's TLS settings. Call `route_traffic` later to add the DNS records."""

    def __init__(self, name: str, args: EdgeArgs, opts: pulumi.ResourceOptions) -> None:
        super().__init__(
            "honeydue:cloudflare:Edge", name, None, refuse_other_credentials().merge(opts)
        )
        self._name = name
        self._args = args
        self.zone = Zone(name, args.settings, pulumi.ResourceOptions(parent=self))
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
        settings, parked = self._args.settings, self._args.parked
        dns_args = DnsArgs(
            zone_id=settings.dns.zone_id,
            is_offline=self._args.is_offline,
            hosts={host: parked.get(host, host) for host in settings.hosts},
            addresses=addresses,
            servers=servers,
            down=down,
            stack=settings.stack,
            after=(after, self.zone.set_ssl(after=after)),
        )
        Dns(self._name, dns_args, pulumi.ResourceOptions(parent=self))
