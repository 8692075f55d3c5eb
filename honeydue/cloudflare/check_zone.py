"""A preview's checks of the zone: what Cloudflare would refuse, and whom a setting affects."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final, TypeVar

import pulumi

from honeydue.clients import state
from honeydue.clients.cloudflare import Cloudflare, is_ours
from honeydue.clients.pulumi_internals import when_unknown
from honeydue.config.mode import is_rollback
from honeydue.errors import OpsError, RefusedError, UnreachableError

Result = TypeVar("Result")

LEFT: Final = "exists at Cloudflare already, probably from an interrupted run\n  fix: ops repair"


@dataclass(frozen=True)
class ZoneAccess:
    """Makes the client only when a check needs it, because its import is slow."""

    token: str = field(repr=False)
    zone_id: str

    def client(self) -> Cloudflare:
        return Cloudflare(self.token, self.zone_id, optional=True)


def warn_of_other_hosts(
    zone: ZoneAccess, ours: Sequence[str], setting: str, value: str | int
) -> None:
    """In a preview. Asks Cloudflare only about a setting that this run would change."""

    async def warn(_: object) -> Any:
        with suppress(Exception):  # Pulumi's invoke raises a bare Exception.
            for outputs in state.of_type(":ZoneSetting"):
                if (outputs.get("settingId"), outputs.get("value")) == (setting, value):
                    return
        if warning := await asyncio.to_thread(side_effect, zone.client(), ours, setting, value):
            pulumi.log.warn(warning)

    if pulumi.runtime.is_dry_run() and not is_rollback():
        pulumi.Output.from_input(setting).apply(warn)


def side_effect(cloudflare: Cloudflare, ours: Sequence[str], setting: str, value: object) -> str:
    """A warning when this value changes the zone for other hosts, too; else ""."""
    try:
        now = cloudflare.setting(setting)
        records = cloudflare.records()
    except OpsError as error:
        return f"could not look for other hosts that the zone's {setting} changes: {error.what}"
    proxied = {record.name for record in records if record.proxied and not is_ours(record)}
    if now == value or not (hosts := sorted(proxied.difference(ours))):
        return ""
    warning = f"the zone's {setting} changes from {now} to {value}, also for {', '.join(hosts)}"
    if setting == "ssl":
        warning += (
            ". Their users get errors unless their servers are ready for it\n"
            f"  fix: to keep it: pulumi config set --path honeydue:dns.ssl {now}"
        )
    return warning


def before_creating(
    resource: pulumi.CustomResource, setting: str, check: Callable[[], str]
) -> None:
    """Ends a preview that creates a resource which Cloudflare would refuse. `check` says why."""

    async def ask() -> None:
        problem = await asyncio.to_thread(check)
        if problem == LEFT:  # `ops repair` begins with a preview, too
            pulumi.log.warn(f"the rule of honeydue:dns.{setting} {problem}")
        elif problem:
            raise pulumi.RunError(f"honeydue:dns.{setting} {problem}")

    if pulumi.runtime.is_dry_run() and not is_rollback():
        when_unknown(resource.id, ask)


def rate_limit_problem(zone: ZoneAccess, stack: str, cluster: str) -> str:
    """Says why the zone cannot get our rate limit. Empty when it can, or Cloudflare is silent."""
    off = f"pulumi config set -s {stack} --path honeydue:dns.clientLimit 0"
    ruleset, lacks = _query(lambda: zone.client().ruleset("http_ratelimit"))
    if lacks:
        return f"{lacks}\n  To do without a limit: {off}"
    if not ruleset:
        return ""
    if ruleset.name == cluster or not ruleset.rules:
        return LEFT
    return (
        "would take the place of the zone's own rate limiting rules, and the free plan has one\n"
        f"  fix: {off}"
    )


def access_problem(zone: ZoneAccess, stack: str, host: str) -> str:
    """Says why Cloudflare Access would not protect the host. Empty when it would, or is silent."""
    application, lacks = _query(lambda: zone.client().access_application_id(host))
    if lacks:
        return (
            f"{lacks}\n  If it has that: choose a team and the free plan at "
            "https://one.dash.cloudflare.com\n  To do without: "
            f"pulumi config rm -s {stack} --path honeydue:dns.adminEmails"
        )
    return LEFT if application else ""


def _query(request: Callable[[], Result]) -> tuple[Result | None, str]:
    """Returns Cloudflare's answer or None, and the permission that the token lacks or ""."""
    try:
        return request(), ""
    except RefusedError as error:
        lacks = f"needs one more permission of the Cloudflare token\n  fix: {error.fix}"
        return None, lacks if error.code == "forbidden" else ""
    except UnreachableError:
        return None, ""
