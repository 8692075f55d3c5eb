"""Checks during a preview for DNS records that conflict with this stack's hostnames.

Cloudflare distributes a hostname's traffic across all its records, so a conflicting record would
receive part of the traffic.
"""

from __future__ import annotations

import asyncio
import re
from collections import defaultdict
from collections.abc import Collection, Sequence
from dataclasses import dataclass

import pulumi

from honeydue import suggest
from honeydue.clients.cloudflare import CONSOLE, CREATED_BY, Cloudflare, Record
from honeydue.clients.pulumi.internals import when_unknown
from honeydue.config import stacks
from honeydue.config.models.dns import DnsSettings
from honeydue.errors import OpsError


@dataclass(frozen=True)
class HostClaim:
    """The hostnames that a stack will serve, and for which no other DNS records should exist."""

    dns: DnsSettings
    hosts: Sequence[str]
    stack: str
    cluster: str

    def check(
        self,
        token: str,
        records: Sequence[pulumi.CustomResource],
        ours: Collection[tuple[str, str]],
    ) -> None:
        """Check Cloudflare for conflicting DNS records if Pulumi will create any of `records`.

        `ours` holds the name and content of each record that is already in Pulumi's state.
        """
        ids = pulumi.Output.all(*(record.id for record in records))

        async def warn_of_conflicts() -> None:
            try:
                cloudflare = Cloudflare(token, self.dns.zone_id, optional=True)
                live = await asyncio.to_thread(cloudflare.records)
            except Exception as error:  # Pulumi's invoke raises a bare Exception
                pulumi.log.warn(f"could not check for conflicting DNS records: {error}")
                return
            others = [record for record in live if (record.name, record.content) not in ours]
            for warning in self.warnings(others):
                pulumi.log.warn(warning)

        when_unknown(ids, warn_of_conflicts)

    def warnings(self, others: Sequence[Record]) -> list[str]:
        """Return warnings about the DNS records in `others` that use this stack's hostnames.

        Raises OpsError instead if a non-production stack conflicts with another stack, or if
        `dns.manageZone` is false and the record was created outside this project.
        """
        warnings = []
        for host in self.hosts:
            by_owner = defaultdict(list)
            for record in others:
                if record.name == host:
                    by_owner[_owner(record)].append(record)
            for owner, records in by_owner.items():
                problem = (
                    f"{host} also points to {', '.join(str(record.content) for record in records)}"
                )
                if owner is None and not self.dns.manage_zone:
                    raise OpsError(problem, f"choose another host in Pulumi.{self.stack}.yaml")
                if owner is None:
                    warnings.append(_unmanaged_conflict(problem, records[0].type))
                elif owner == (self.cluster, self.stack):
                    leftover = f"{problem}, left over from an interrupted run of this stack"
                    fix = f"{suggest.ops('repair')}; if the record remains, delete it at {CONSOLE}"
                    warnings.append(f"{leftover}\n  fix: {fix}")
                else:
                    warnings.append(self._stack_conflict(problem, owner[1]))
        return warnings

    def _stack_conflict(self, problem: str, other: str) -> str:
        """Report that the stack `other` has DNS records for one of this stack's hostnames.

        In the production stack, return a warning, because a mistake in a staging stack must never
        block production. In any other stack, raise OpsError.
        """
        problem += f" in stack {other}"
        if self.stack == stacks.PRODUCTION:
            fix = f"delete these records at {CONSOLE}, and give that stack another host"
            return f"{problem}, which receives part of your traffic\n  fix: {fix}"
        raise OpsError(
            f"{problem}: each stack would receive some of the other's traffic",
            f"in Pulumi.{self.stack}.yaml, specify hosts without the domain and remove dns.suffix, "
            f"so that `api` becomes `api-{stacks.suffix(self.stack)}`\n"
            f"  If that stack no longer exists, delete its records at {CONSOLE}",
        )


def _unmanaged_conflict(problem: str, type_: str) -> str:
    effect = "which receives part of your traffic"
    if type_ == "CNAME":
        effect = "so `pulumi up` will fail: Cloudflare allows no other record beside a CNAME"
    fix = (
        "if that address is your existing production, see docs/moving-in.md; if not, delete the "
        f"DNS record at {CONSOLE}"
    )
    return f"{problem}, {effect}\n  fix: {fix}"


def _owner(record: Record) -> tuple[str, str] | None:
    """Return the cluster and stack that created the record, or None if it is unmanaged."""
    match = re.fullmatch(rf"(.+)-\d+{CREATED_BY}(.+)", record.comment or "")
    return (match[1], match[2]) if match else None
