"""Optional protection at Cloudflare: a rate limit for the API, and a login before the panel."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial

import pulumi
import pulumi_cloudflare as cloudflare

from honeydue.cloudflare import check_zone
from honeydue.config.cluster import OperatorNetwork
from honeydue.config.dns import DnsSettings

Rule = cloudflare.ZeroTrustAccessApplicationPolicyIncludeArgsDict


@dataclass(frozen=True, kw_only=True)
class ProtectionArgs:
    dns: DnsSettings
    token: str = field(repr=False)
    stack: str
    cluster: str
    operator_cidrs: Sequence[OperatorNetwork]


class Protection(pulumi.ComponentResource):
    """Declares nothing unless honeydue:dns has `clientLimit` or `adminEmails`."""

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
        """Cloudflare sends a code to these addresses, and lets nobody else see the panel.

        From where the operator's commands run, nothing is asked: they look whether the panel itself
        answers.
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
            policies=[  # Cloudflare has stored their names since version 1.0.
                {"name": "verbs", "decision": "bypass", "precedence": 1, "includes": operator},
                {"name": "people", "decision": "allow", "precedence": 2, "includes": people},
            ],
            opts=pulumi.ResourceOptions(parent=self),
        )
        check = partial(check_zone.access_problem, self._zone, args.stack, host)
        check_zone.before_creating(application, "adminEmails", check)

    def _limit_clients(self, name: str, requests: int) -> None:
        """The free plan has one rule for the whole zone. It can look at the path only, count by
        address only, and for ten seconds only
        (https://developers.cloudflare.com/waf/rate-limiting-rules/#availability)."""
        rule: cloudflare.RulesetRuleArgsDict = {
            "action": "block",
            "description": "One address asks the API too often",
            # The application's own paths are not known here. All of the API's begin with this.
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
            name=self._args.cluster,  # a staging must not take production's for its own
            kind="zone",
            phase="http_ratelimit",
            rules=[rule],
            opts=pulumi.ResourceOptions(parent=self),
        )
        check = partial(
            check_zone.rate_limit_problem, self._zone, self._args.stack, self._args.cluster
        )
        check_zone.before_creating(ruleset, "clientLimit", check)
