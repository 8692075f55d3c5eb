"""Checks during a preview for zone changes that would fail or would affect other hosts."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

import pulumi

from honeydue import suggest
from honeydue.clients.cloudflare import Cloudflare, is_ours
from honeydue.clients.pulumi.internals import when_unknown
from honeydue.errors import OpsError, RefusedError, UnreachableError


class Leftover:
    """A check result: the resource exists at Cloudflare, but is missing from Pulumi's state."""


LEFTOVER: Final = Leftover()


@dataclass(frozen=True)
class ZoneAccess:
    """A zone's credentials. The client is created on demand, because the SDK is slow to import."""

    token: str = field(repr=False)
    zone_id: str

    def client(self) -> Cloudflare:
        return Cloudflare(self.token, self.zone_id, optional=True)


def warn_of_other_hosts(
    zone: ZoneAccess, ours: Sequence[str], setting: str, value: str | int
) -> None:
    """Warn during a preview if changing a zone setting will affect hosts outside this stack."""

    async def warn(_: object) -> Any:
        if warning := await asyncio.to_thread(side_effect, zone.client(), ours, setting, value):
            pulumi.log.warn(warning)

    if pulumi.runtime.is_dry_run():
        pulumi.Output.from_input(setting).apply(warn)


def side_effect(cloudflare: Cloudflare, ours: Sequence[str], setting: str, value: object) -> str:
    """Return a warning if changing a zone setting will affect hosts outside `ours`, or else ""."""
    try:
        current = cloudflare.setting(setting)
        records = cloudflare.records()
    except OpsError as error:
        return f"could not check which other hosts the zone setting {setting} affects: {error.what}"
    proxied = {record.name for record in records if record.proxied and not is_ours(record)}
    if current == value or not (hosts := sorted(proxied.difference(ours))):
        return ""
    warning = (
        f"the zone setting {setting} will change from {current} to {value}, "
        f"which also affects {', '.join(hosts)}"
    )
    if setting == "ssl":
        keep = suggest.pulumi(f"config set --path honeydue:dns.ssl {current}")
        warning += (
            ". Requests to them will fail unless their origin servers support this mode\n"
            f"  fix: to keep the current mode: {keep}"
        )
    return warning


def before_creating(
    resource: pulumi.CustomResource, setting: str, check: Callable[[], str | Leftover]
) -> None:
    """Fail the preview if it will create `resource` and `check` returns an error message."""

    async def run_check() -> None:
        problem = await asyncio.to_thread(check)
        if problem is LEFTOVER:  # Only warn, because `ops repair` also starts with a preview.
            pulumi.log.warn(
                f"the rule for honeydue:dns.{setting} already exists at Cloudflare, but not in "
                "Pulumi's state. An interrupted run probably created it"
                f"\n  fix: {suggest.ops('repair')}"
            )
        elif problem:
            raise pulumi.RunError(f"honeydue:dns.{setting} {problem}")

    if pulumi.runtime.is_dry_run():
        when_unknown(resource.id, run_check)


def access_problem(zone: ZoneAccess, stack: str, host: str) -> str | Leftover:
    """Return the reason why a Cloudflare Access login cannot be set up for the host.

    Return "" if there is no problem or Cloudflare is unreachable. Return LEFTOVER if the host
    already has an Access application, which Pulumi's state does not record.
    """
    try:
        application = zone.client().access_application_id(host)
    except UnreachableError:
        return ""
    except RefusedError as error:
        if error.code != "forbidden":
            return ""
        return (
            f"requires an additional Cloudflare token permission\n  fix: {error.fix}\n"
            "  If it already has that permission, create a team on the free plan at "
            "https://one.dash.cloudflare.com\n"
            "  Or disable the login, and let anyone reach the admin hosts: "
            f"pulumi config rm -s {suggest.full_name(stack)} --path honeydue:dns.adminEmails"
        )
    return LEFTOVER if application else ""
