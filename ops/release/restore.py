"""Runs a restore for `ops rollback`, `ops repair` and a failed `ops deploy`."""

from __future__ import annotations

from typing import Final

from honeydue.release.planning.plan import Plan
from ops.cluster.consent import Live
from ops.pulumi.stack import Stack
from ops.release.apply import run_up
from ops.terminal import Clock

_HETZNER: Final = "**hcloud:index/**"


def run_restore(stack: Stack, live: Live, plan: Plan, clock: Clock) -> None:
    """Run `pulumi up` to restore the release of `plan.target`. Raises OpsError.

    A rollback reads no stack file. It also excludes Hetzner's resources, so that a lost server
    cannot block it.
    """
    with stack.draft(empty=plan.is_rollback) as draft, live.running(plan.operation):
        title = f"{plan.operation.action} to {plan.target}"
        run_up(draft, title, clock, exclude=[_HETZNER] if plan.is_rollback else [])
