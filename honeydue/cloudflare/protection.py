"""Optional protection at Cloudflare: a rate limit for the API, and a login before the panel."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

import pulumi

from honeydue.clients.cloudflare import Cloudflare
from honeydue.cloudflare.resources import CloudflareResource
from honeydue.config.mode import is_rollback
from honeydue.config.settings import DnsSettings, OperatorNetwork
from honeydue.errors import NoAnswerError, RefusedError

LEFT: Final = "exists at Cloudflare already, probably from an interrupted run\n  fix: ops repair"


@dataclass(frozen=True, kw_only=True)
class GuardArgs:
    dns: DnsSettings
    token: str = field(repr=False)
    stack: str
    cluster: str
    operator_cidrs: Sequence[OperatorNetwork]


class Guard(pulumi.ComponentResource):
    def __init__(
        self, name: str, args: GuardArgs, opts: pulumi.ResourceOptions | None = None
    ) -> None:
        super().__init__("honeydue:cloudflare:Guard", name, None, opts)
        self._args, self._child = args, pulumi.ResourceOptions(parent=self)
        if args.dns.client_limit:
            self._limit_clients(f"{name}-client-limit", args.dns.client_limit)
        if args.dns.admin_emails:
            for host in args.dns.admin_hosts:
                self._hide_admin(f"{name}-admin", host)
        self.register_outputs({})

    def _hide_admin(self, name: str, host: str) -> None:
        """Cloudflare sends a code to these addresses, and lets nobody else see the panel.

        From where the operator's verbs run, nothing is asked: they look whether the panel itself
        answers.
        """
        args = self._args
        verbs = [{"ip": {"ip": str(cidr)}} for cidr in args.operator_cidrs]
        people = [{"email": {"email": email}} for email in args.dns.admin_emails]
        # Version 1.0 protected one host, by a resource without the host in its name.
        aliases = [pulumi.Alias(name=name)] if host == args.dns.admin_hosts[0] else []
        application = CloudflareResource(
            "ZeroTrustAccessApplication",
            f"{name}-{host}",
            zone_id=args.dns.zone_id,
            name=host,
            domain=host,
            type="self_hosted",
            policies=[
                {"name": "verbs", "decision": "bypass", "precedence": 1, "includes": verbs},
                {"name": "people", "decision": "allow", "precedence": 2, "includes": people},
            ],
            opts=pulumi.ResourceOptions(parent=self, aliases=aliases),
        )
        _look_first(application, "adminEmails", partial(hidden_hosts, host=host), args)

    def _limit_clients(self, name: str, requests: int) -> None:
        """The free plan has one rule for the whole zone. It can look at the path only, count by
        address only, and for ten seconds only
        (https://developers.cloudflare.com/waf/rate-limiting-rules/#availability)."""
        rule = {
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
        ruleset = CloudflareResource(
            "Ruleset",
            name,
            zone_id=self._args.dns.zone_id,
            name=self._args.cluster,  # a staging must not take production's for its own
            kind="zone",
            phase="http_ratelimit",
            rules=[rule],
            opts=self._child,
        )
        _look_first(ruleset, "clientLimit", rate_rules, self._args)


def _look_first(
    resource: pulumi.CustomResource,
    setting: str,
    look: Callable[[GuardArgs], str],
    args: GuardArgs,
) -> None:
    """Ends a preview that creates a resource which Cloudflare would refuse. `look` says why."""

    async def ask(_: object) -> Any:
        if await resource.id.is_known():
            return
        why = await asyncio.to_thread(look, args)
        if why == LEFT:  # `ops repair` begins with a preview, too
            pulumi.log.warn(f"the rule of honeydue:dns.{setting} {why}")
        elif why:
            raise pulumi.RunError(f"honeydue:dns.{setting} {why}")

    if pulumi.runtime.is_dry_run() and not is_rollback():
        resource.id.apply(ask, run_with_unknowns=True)


def rate_rules(args: GuardArgs) -> str:
    """Says why the zone cannot get our rate limit. Empty when it can, or Cloudflare is silent."""
    off = f"pulumi config set -s {args.stack} --path honeydue:dns.clientLimit 0"
    found, lacks = _ask(args, "rulesets/phases/http_ratelimit/entrypoint")
    if lacks:
        return f"{lacks}\n  To do without a limit: {off}"
    if not found:
        return ""
    if found["name"] == args.cluster or not found.get("rules"):
        return LEFT
    return (
        "would take the place of the zone's own rate limiting rules, and the free plan has one\n"
        f"  fix: {off}"
    )


def hidden_hosts(args: GuardArgs, host: str) -> str:
    """Says why Cloudflare would not hide the admin panel. Empty when it would, or is silent."""
    found, lacks = _ask(args, f"access/apps?domain={host}")
    if lacks:
        return (
            f"{lacks}\n  If it has that: choose a team and the free plan at "
            "https://one.dash.cloudflare.com\n  To do without: "
            f"pulumi config rm -s {args.stack} --path honeydue:dns.adminEmails"
        )
    return LEFT if any(each.get("domain") == host for each in found or ()) else ""


def _ask(args: GuardArgs, path: str) -> tuple[Any, str]:
    """Returns Cloudflare's answer or None, and the permission that the token lacks or ""."""
    cloudflare = Cloudflare(args.token, args.dns.zone_id, optional=True)
    try:
        return cloudflare.call("GET", f"zones/{{zone}}/{path}"), ""
    except RefusedError as error:
        lacks = f"needs one more permission of the Cloudflare token\n  fix: {error.fix}"
        return None, lacks if error.code == "forbidden" else ""
    except NoAnswerError:
        return None, ""
