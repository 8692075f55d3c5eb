"""A preview's check for other DNS records of our hosts. Cloudflare spreads a host's users over all
its records, so each of them would get a share."""

from __future__ import annotations

import asyncio
import re
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass

import pulumi

from honeydue.clients import state
from honeydue.clients.cloudflare import CONSOLE, CREATED_BY, Cloudflare, Record
from honeydue.clients.pulumi_internals import when_unknown
from honeydue.config import stacks
from honeydue.config.dns import DnsSettings
from honeydue.errors import OpsError


@dataclass(frozen=True)
class HostClaim:
    """A stack's claim to its hosts."""

    dns: DnsSettings
    hosts: Sequence[str]
    stack: str
    cluster: str

    def check(self, token: str, records: Sequence[pulumi.CustomResource]) -> None:
        """Asks Cloudflare when one of `records` is new."""
        ids = pulumi.Output.all(*(record.id for record in records))

        async def ask() -> None:
            try:
                cloudflare = Cloudflare(token, self.dns.zone_id, optional=True)
                others = _not_in_the_state(await asyncio.to_thread(cloudflare.records))
            except Exception as error:  # Pulumi's invoke raises a bare Exception
                pulumi.log.warn(f"could not look for other DNS records of your hosts: {error}")
                return
            for warning in self.warnings(others):
                pulumi.log.warn(warning)

        when_unknown(ids, ask)

    def warnings(self, others: Sequence[Record]) -> list[str]:
        """Returns one warning for each host and each owner of these records. Raises OpsError when
        a stack other than production wants the host of another stack."""
        warnings = []
        for host in self.hosts:
            by_owner = defaultdict(list)
            for record in others:
                if record.name == host:
                    by_owner[_owner(record)].append(record)
            for owner, records in by_owner.items():
                problem = (
                    f"{host} also leads to {', '.join(str(record.content) for record in records)}"
                )
                if owner is None and not self.dns.manage_zone:
                    raise OpsError(problem, f"choose another host in Pulumi.{self.stack}.yaml")
                if owner is None:
                    warnings.append(_made_by_hand(problem, records[0].type))
                elif owner == (self.cluster, self.stack):
                    left = f"{problem}, which a broken run of this stack has left"
                    fix = f"ops repair; if it stays, delete it at {CONSOLE}"
                    warnings.append(f"{left}\n  fix: {fix}")
                else:
                    warnings.append(self._made_by_stack(problem, owner[1]))
        return warnings

    def _made_by_stack(self, problem: str, other: str) -> str:
        """Production is never refused: a staging's mistake must not stop it."""
        problem += f", of the stack {other}"
        if self.stack == stacks.PRODUCTION:
            fix = f"delete these records at {CONSOLE}, and give that stack another host"
            return f"{problem}, which gets a part of your users\n  fix: {fix}"
        raise OpsError(
            f"{problem}: each would get some of the other's users",
            f"in Pulumi.{self.stack}.yaml, write hosts without the domain, and no dns.suffix\n"
            f"  If that stack is gone, delete its records at {CONSOLE}",
        )


def _made_by_hand(problem: str, type_: str) -> str:
    effect = "which gets a part of your users"
    if type_ == "CNAME":
        effect = "and `up` will stop there: Cloudflare takes no other record beside a CNAME"
    fix = f"if production runs there, move it: docs/moving-in.md; if not, delete it at {CONSOLE}"
    return f"{problem}, {effect}\n  fix: {fix}"


def _not_in_the_state(records: Sequence[Record]) -> list[Record]:
    ours = {(record["name"], record["content"]) for record in state.of_type(":DnsRecord")}
    return [record for record in records if (record.name, record.content) not in ours]


def _owner(record: Record) -> tuple[str, str] | None:
    """The cluster and the stack that made the record. None when this program did not."""
    match = re.fullmatch(rf"(.+)-\d+{CREATED_BY}(.+)", record.comment or "")
    return (match[1], match[2]) if match else None
