"""Optional Cloudflare protection: a rate limit for the API and a login for admin hosts."""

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
    cluster: str
    operator_cidrs: Sequence[OperatorNetwork]
    checks_zone: bool
    """Whether a preview queries Cloudflare to see if a new rule can be created."""


class Protection(pulumi.ComponentResource):
    """Cloudflare's optional rate limit (`dns.clientLimit`) and admin login (`dns.adminEmails`)."""

    def __init__(
        self, name: str, args: ProtectionArgs, opts: pulumi.ResourceOptions | None = None
    ) -> None:
        # The type is a part of each child's URN, so it keeps the name that it had in version 1.0.
        super().__init__("honeydue:cloudflare:Guard", name, None, opts)
        self._args = args
        self._zone = check_zone.ZoneAccess(args.token, args.dns.zone_id)
        if args.dns.client_limit:
            self._limit_clients(f"{name}-client-limit", args.dns.client_limit)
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

    def _limit_clients(self, name: str, requests: int) -> None:
        """Limit each client IP address to `requests` API requests per ten seconds.

        The free plan allows one rule per zone, which can only match on the path, count by IP
        address, and use a ten-second period
        (https://developers.cloudflare.com/waf/rate-limiting-rules/#availability).
        """
        rule: cloudflare.RulesetRuleArgsDict = {
            "action": "block",
            "description": "One address asks the API too often",
            # Individual routes are not known here, but all API paths have this prefix.
            "expression": 'starts_with(http.request.uri.path, "/api/")',
            "ratelimit": {
                "characteristics": ["cf.colo.id", "ip.src"],
                "period": 10,
                "requests_per_period": requests,
                "mitigation_timeout": 10,
            },
        }
        ruleset = cloudflare.Ruleset(
            name,
            zone_id=self._args.dns.zone_id,
            name=self._args.cluster,  # Keeps a staging stack from adopting production's ruleset.
            kind="zone",
            phase="http_ratelimit",
            rules=[rule],
            opts=pulumi.ResourceOptions(parent=self),
        )
        if self._args.checks_zone:
            check = partial(
                check_zone.rate_limit_problem, self._zone, self._args.stack, self._args.cluster
            )
            check_zone.before_creating(ruleset, "clientLimit", check)
