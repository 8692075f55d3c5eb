"""Checks for zone changes that would fail or would affect other hosts."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from honeydue import suggest
from honeydue.clients.cloudflare import CONSOLE, Cloudflare, stack_of_record
from honeydue.errors import OpsError


def refuse_shared_hosts(cloudflare: Cloudflare, stack: str, hosts: Collection[str]) -> None:
    """Raise OpsError if a host already points elsewhere: Cloudflare would split its traffic."""
    for record in cloudflare.records():
        if record.name in hosts and stack_of_record(record) != stack:
            raise OpsError(
                f"{record.name} already points to {record.content}",
                "if that is your existing production, see docs/moving-in.md. Otherwise choose "
                f"another host, or delete that DNS record at {CONSOLE}",
            )


def effects_on_other_hosts(
    cloudflare: Cloudflare, stack: str, wanted: Mapping[str, object]
) -> list[str]:
    """Describe the `wanted` zone settings that will change under hosts outside this stack."""
    proxied = [record for record in cloudflare.records() if record.proxied]
    others = sorted({record.name for record in proxied if stack_of_record(record) != stack})
    return [
        f"the zone setting {setting} will change from {current} to {value}, also for "
        f"{', '.join(others)}, whose requests may fail"
        for setting, value in wanted.items()
        if others and (current := cloudflare.setting(setting)) != value
    ]


def wrong_mode(ssl: str, mode: str) -> str:
    """Return why nodes with this `dns.ssl` cannot serve a zone in this SSL mode, or else ""."""
    if (ssl == "flexible") == (ssl_for(mode) == "flexible"):
        return ""
    return f"honeydue:dns.ssl is {ssl}, but the zone's SSL mode is {mode}, so requests fail"


def ssl_for(mode: str) -> str:
    """Return the value of `dns.ssl` that works with the zone's SSL mode."""
    return {"off": "flexible", "origin_pull": "strict"}.get(mode, mode)


def adopting_the_mode(mode: str) -> str:
    """Return the command that adapts the stack to the zone's SSL mode."""
    return suggest.pulumi(f"config set --path honeydue:dns.ssl {ssl_for(mode)}")
