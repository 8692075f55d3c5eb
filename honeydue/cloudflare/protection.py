"""Optional Cloudflare protection: a login for admin hosts."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial

import pulumi
import pulumi_cloudflare as cloudflare

from honeydue.cloudflare import check_zone
from honeydue.config.models.cluster import OperatorNetwork
from honeydue.config.models.dns import DnsSettings

Rule = cloudflare.ZeroTrustAccessApplicationPolicyIncludeArgsDict


@dataclass(frozen=True, kw_only=True)
class ProtectionArgs:
    dns: DnsSettings
    token: str = field(repr=False)
    stack: str
    operator_cidrs: Sequence[OperatorNetwork]
    checks_zone: bool
    """Whether a preview queries Cloudflare to see if a new rule can be created."""


class Protection(pulumi.ComponentResource):
    """Cloudflare's optional admin login (`dns.adminEmails`)."""

    def __init__(
        self, name: str, args: ProtectionArgs, opts: pulumi.ResourceOptions | None = None
    ) -> None:
        # The type is a part of each child's URN, so it keeps the name that it had in version 1.0.
        super().__init__("honeydue:cloudflare:Guard", name, None, opts)
        self._args = args
        self._zone = check_zone.ZoneAccess(args.token, args.dns.zone_id)
        if args.dns.admin_emails:
            for host in args.dns.admin_hosts:
                self._require_access_login(f"{name}-admin", host)
        self.register_outputs({})

    def _require_access_login(self, name: str, host: str) -> None:
        """Restrict the host to `adminEmails`, who log in with a one-time code sent by email.

        Addresses in honeydue:operator.apiCidrs bypass the login, so that a deploy's smoke test and
        `ops status` can reach the application.
        """
        args = self._args
        operator: list[Rule] = [{"ip": {"ip": str(cidr)}} for cidr in args.operator_cidrs]
        people: list[Rule] = [{"email": {"email": email}} for email in args.dns.admin_emails]
        application = cloudflare.ZeroTrustAccessApplication(
            f"{name}-{host}",
            zone_id=args.dns.zone_id,
            name=host,
            domain=host,
            type="self_hosted",
            policies=[  # These names date from version 1.0, and are stored at Cloudflare.
                {"name": "verbs", "decision": "bypass", "precedence": 1, "includes": operator},
                {"name": "people", "decision": "allow", "precedence": 2, "includes": people},
            ],
            opts=pulumi.ResourceOptions(parent=self),
        )
        if self._args.checks_zone:
            check = partial(check_zone.access_problem, self._zone, args.stack, host)
            check_zone.before_creating(application, "adminEmails", check)
