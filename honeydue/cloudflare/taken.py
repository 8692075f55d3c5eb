"""Whether somebody else's records have our hosts. Cloudflare spreads a host's users over all its
records, so each of them would take its share. A preview says it, when it creates records."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final

import pulumi

from honeydue import deployed, stacks
from honeydue.cloudflare.client import CONSOLE, Cloudflare
from honeydue.cloudflare.vendor import CloudflareResource
from honeydue.settings import Settings

CNAME: Final = "CNAME"

Record = tuple[str, str, str]  # name, type, content


def show(settings: Settings, records: Sequence[CloudflareResource]) -> None:
    """Asks when one of `records` is new. Raises RunError for another stack's host."""
    ids = pulumi.Output.all(*(record.id for record in records))

    async def ask(_: object) -> Any:
        if await ids.is_known():
            return
        try:
            ours = {
                (outputs["name"], outputs["type"], outputs["content"])
                for type_, outputs in await deployed.resources()
                if type_ == "cloudflare:index/dnsRecord:DnsRecord"
            }
            token = settings.cloudflare_token.get_secret_value()
            cloudflare = Cloudflare(token, settings.dns.zone_id, retries=1)
            found = await asyncio.to_thread(cloudflare.records)
        except Exception as error:  # the SDK raises no other
            pulumi.log.warn(f"could not look for other DNS records of your hosts: {error}")
            return
        warnings, refused = look(settings, found, ours)
        for warning in warnings:
            pulumi.log.warn(warning)
        if refused:
            raise pulumi.RunError("\n\n".join(refused))

    ids.apply(ask, run_with_unknowns=True)


def look(
    settings: Settings, found: Sequence[Mapping[str, Any]], ours: Collection[Record]
) -> tuple[list[str], list[str]]:
    """Warnings, and what is refused. `ours`: what Pulumi's state has."""
    warnings, refused = [], []
    for key in stacks.HOSTS:
        host: str = getattr(settings.dns, key)
        contents: dict[str, list[str]] = {}  # by who has made the record
        for record in found:
            type_, content = record["type"], record["content"]
            leads = record["name"] == host and type_ in ("A", "AAAA", "CNAME")
            if leads and (host, type_, content) not in ours:
                who = _maker(settings, record.get("comment") or "")
                who = who or (CNAME if type_ == CNAME else "")
                contents.setdefault(who, []).append(content)
        for who, those in contents.items():
            what = f"{host} also leads to {', '.join(those)}"
            if who == settings.stack:
                warnings.append(
                    f"{what}, which a broken run of this stack has left\n"
                    f"  fix: python -m ops repair; if it stays, delete it at {CONSOLE}"
                )
            elif who == CNAME:
                warnings.append(
                    f"{what}, and Cloudflare takes no other record beside a CNAME. `up` does all "
                    f"the rest and stops there: then delete it at {CONSOLE}, and run `up` again"
                )
            elif not who:
                percent = 100 * len(those) // (len(those) + len(settings.cluster.nodes))
                warnings.append(
                    f"{what}, which this program has not made. After `up`, about {percent} % of "
                    "its users would still go there.\n  fix: if production runs there, move it: "
                    "docs/moving-in.md; if nobody needs that server, delete the record at "
                    f"{CONSOLE}"
                )
            elif settings.stack == stacks.PRODUCTION:  # nobody else's mistake stops it
                warnings.append(
                    f"{what}, of the stack {who}, which gets a part of your users\n"
                    f"  fix: delete these records at {CONSOLE}, and give that stack another host"
                )
            else:
                free = stacks.hosts(settings.stack, settings.dns.zone)[key]
                refused.append(
                    f"{what}, of the stack {who}: each would get some of the other's users\n"
                    f"  fix: pulumi config set -s {settings.stack} --path honeydue:dns.{key} {free}"
                    f"\n  If that stack is gone, delete its records at {CONSOLE}"
                )
    return warnings, refused


def _maker(settings: Settings, comment: str) -> str:
    """The stack that has made a record (honeydue/cloudflare/dns.py); "" for anybody else."""
    made = re.fullmatch(r"(.+)-\d+, made by Pulumi stack (.+)", comment)
    return settings.owner(made[2], made[1]) if made else ""
