"""`ops rollback [RELEASE]`: redeploys an earlier release, without builds or migrations."""

from __future__ import annotations

from textwrap import indent
from typing import Annotated

import typer

from honeydue import suggest
from honeydue.clients.cloudflare import Cloudflare
from honeydue.clients.pulumi.state import describe
from honeydue.config.operation import with_skips
from honeydue.errors import OpsError
from honeydue.release.planning.advice import Advice, Step
from honeydue.release.planning.dangers import dangers
from honeydue.release.planning.next_steps import code_only_steps, stay_or_go_back
from honeydue.release.planning.plan import Plan
from honeydue.release.planning.restore import (
    AmbiguousRollbackError,
    choose_rollback,
    rollback_command,
)
from honeydue.release.planning.summary import render, summarize
from ops.cluster.observed import Observed
from ops.options import AllowDanger, BreakLock, DryRun, NoVerify, StackOption, Yes
from ops.pulumi.stack import Stack
from ops.release import apply
from ops.release.advice import require_consent, require_images
from ops.release.apply import Outcome
from ops.release.restore import run_restore, write_rollback
from ops.runner import Commands
from ops.terminal import Clock, confirmed, say

Wanted = Annotated[
    str | None,
    typer.Argument(help="A revision number or a commit.", show_default="the previous release"),
]
CodeOnly = Annotated[
    bool, typer.Option("--code-only", help="Roll back only the images, not the settings.")
]

app = Commands(preflight=None, runs_program=True)  # The settings file may be stale or broken.


@app.add
def rollback(
    stack: StackOption,
    release: Wanted = None,
    *,
    code_only: CodeOnly = False,
    no_verify: NoVerify = False,
    dry_run: DryRun = False,
    yes: Yes = False,
    allow_danger: AllowDanger = False,
    break_lock: BreakLock = False,
) -> Outcome:
    """Roll back to an earlier release, with its images and its settings."""
    if not dry_run:
        apply.require_no_running_command(stack, break_lock=break_lock, is_urgent=True)
    observed = Observed.of(stack)
    try:
        operation = choose_rollback(observed.history, release, code_only=code_only)
    except AmbiguousRollbackError as error:
        options = stay_or_go_back(observed.situation(stack), code_only=code_only)
        raise OpsError(error.what, options.render() or suggest.ops("status")) from None
    plan = observed.plan(stack, with_skips(operation.model_copy(update={"no_verify": no_verify})))

    title = _show_plan(stack, plan, operation.revision)
    require_images(stack, observed, plan)
    command = rollback_command(observed.history, operation, no_verify=no_verify)
    require_consent(stack, plan, dangers(plan), command, allowed=allow_danger or dry_run)
    _require_cloudflare_for_hosts(plan)
    if dry_run or not confirmed(f"{title}?", yes=yes):
        return apply.decline(dry_run=dry_run)

    with apply.locked(stack, "rollback", f"rollback {operation.revision}", observed) as observed:
        clock = Clock()
        with apply.once_deployed(stack, lambda: write_rollback(stack)):
            run_restore(stack, observed, plan, clock)
        return apply.conclude(stack, observed.history, clock, Outcome.DONE)


def _show_plan(stack: Stack, plan: Plan, number: int) -> str:
    """Print what the rollback will change, and return a title for the confirmation prompt."""
    target = plan.target
    if plan.code_only and not plan.changes_images:
        what = f"the images of {target} are already running, so --code-only would change nothing"
        steps = list(code_only_steps(plan))
        if not plan.history.switch_away_from(plan.history.revision(number).database):
            steps.append(Step("to roll back its settings", suggest.ops(f"rollback {number}")))
        raise OpsError(what, Advice(steps, is_decision=True).render())
    title = f"roll back to the images of {target}" if plan.code_only else f"roll back to {target}"
    say(f"{title}, on the stack {stack.name}", "bold")
    say(indent(render(summarize(plan)), "  "))
    if names := ", ".join(map(describe, stack.backend.state().foreign)):
        say(f"These will be deleted unless this clone's __main__.py has them: {names}", "yellow")
    if stack.settings.has_conflicts():
        what = (
            f"{stack.settings.file.name} has conflict markers from git, so it will not be updated"
        )
        say(f"Note: {what}. To see how to resolve them: {suggest.ops('status')}", "yellow")
    return title


def _require_cloudflare_for_hosts(plan: Plan) -> None:
    deployed = plan.history.release_of(plan.history.restorable[-1])
    hosts = ", ".join(sorted(plan.release.hosts ^ deployed.hosts))
    if not hosts:
        return
    say(f"  {'DNS':<11}the records of {hosts} will change, so Cloudflare must be reachable")
    token = plan.settings.cloudflare_token.get_secret_value()
    try:
        Cloudflare(token, plan.settings.dns.zone_id, optional=True).records()
    except OpsError as error:
        later = "rerun the command when Cloudflare is reachable"
        fix = Advice(list(code_only_steps(plan))).render(after=later)
        raise OpsError(f"nothing was changed: {error.what}", fix) from None
