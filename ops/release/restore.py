"""The parts of a rollback that `ops rollback` and a failed `ops deploy` share."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from typing import Final

from honeydue import commands
from honeydue.config import operation
from honeydue.errors import OpsError
from honeydue.release.history import Revision
from honeydue.release.planning.dangers import dangers
from honeydue.release.planning.plan import Plan
from honeydue.release.planning.restore import plan_rollback
from ops.cluster.consent import Live
from ops.pulumi.engine import variables
from ops.pulumi.stack import Stack
from ops.release.apply import run_up
from ops.terminal import Clock

_HETZNER: Final = "**hcloud:index/**"


def plan_for(stack: Stack, live: Live, target: Revision, *, code_only: bool = False) -> Plan:
    """Plan a rollback to the revision `target`. Raises OpsError if it cannot be restored."""
    plan = plan_rollback(stack.name, live.history, target, code_only=code_only)
    return replace(plan, drifts=live.drifts, no_verify=operation.is_set(operation.NO_VERIFY))


def run_rollback(stack: Stack, plan: Plan, clock: Clock) -> None:
    """Run `pulumi up` to restore the earlier release in `plan.rollback_to`.

    Hetzner resources are excluded from the update, so that a lost server cannot block the rollback.
    """
    assert plan.rollback_to
    options = {
        operation.COMMAND: str(plan.command),
        operation.ROLLBACK: str(plan.rollback_to.number),
        operation.NO_VERIFY: str(plan.no_verify),
        operation.CODE_ONLY: str(plan.code_only),
    }
    with stack.draft(empty=True) as draft, variables(**options):
        run_up(draft, f"roll back to {plan.rollback_to}", clock, exclude=[_HETZNER])


def both_options(stack: Stack, live: Live, target: Revision) -> str:
    """Return two commands to suggest when a rollback would make dangerous settings changes.

    One rolls back only the images (`--code-only`). The other accepts the risk, and rolls back the
    settings too (`--allow-danger`).
    """
    command = commands.ops(f"rollback {target.number} --allow-danger")
    whole = f"to roll back the settings too: {command}"
    return f"{code_only_option(stack, live, target)}\n       {whole}"


def code_only_option(stack: Stack, live: Live, target: Revision) -> str:
    """Return advice on rolling back only the images (`--code-only`), and not the settings.

    Suggest the images of the revision `target` or, if those are already running, of an earlier one.
    """
    for revision in reversed(live.history.targets):
        is_earlier = revision.number < target.number and revision.status != "rolled-back"
        if revision != target and not is_earlier:
            continue
        with suppress(OpsError):
            plan = plan_for(stack, live, revision, code_only=True)
            if plan.release.images != live.history.live[-1].images:
                return _code_only_advice(plan, revision)
            if live.history.unfinished:  # The failed deploy changed only settings, not images.
                break
    up = commands.pulumi("up")
    return f"to fix forward, correct the faulty setting in the stack config, then: {up}"


def _code_only_advice(plan: Plan, target: Revision) -> str:
    """Return the `--code-only` command, followed by the dangerous changes that it still makes."""
    remaining = [f"  even with --code-only, {danger.text}" for danger in dangers(plan)]
    consent = " --allow-danger" if remaining else ""
    command = commands.ops(f"rollback {target.number} --code-only{consent}")
    return "\n       ".join([f"to restore only the images of {target}: {command}", *remaining])
