"""`ops rollback [RELEASE]`: redeploys an earlier release, without builds or migrations."""

from __future__ import annotations

from dataclasses import replace
from textwrap import indent
from typing import Annotated

import typer

from honeydue import commands
from honeydue.clients.cloudflare import Cloudflare
from honeydue.clients.local_files import save_file
from honeydue.config import changes, sides
from honeydue.errors import OpsError
from honeydue.release.history import Revision
from honeydue.release.planning.dangers import dangers
from honeydue.release.planning.plan import Plan
from honeydue.release.planning.restore import choose_target, with_admin_emails
from honeydue.release.planning.summary import render, summarize
from ops.cluster.consent import Live, require_consent
from ops.command import AllowDanger, BreakLock, Commands, DryRun, NoVerify, StackOption, Yes
from ops.pulumi.failures import UpdateError
from ops.pulumi.stack import Stack
from ops.release import apply
from ops.release.apply import Outcome
from ops.release.restore import both_options, code_only_option, plan_for, run_rollback
from ops.terminal import Clock, confirmed, say

Wanted = Annotated[
    str | None,
    typer.Argument(help="A revision number or a commit.", show_default="the previous release"),
]
CodeOnly = Annotated[
    bool, typer.Option("--code-only", help="Roll back only the images, not the settings.")
]

app = Commands(preflight=None)  # The settings file may be stale or broken.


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
        apply.require_no_running_command(stack, break_lock=break_lock)
    live = Live.of(stack)
    target = choose_target(live.history, release)
    if live.history.unfinished and not release:  # A rollback resumes with its original option.
        code_only |= live.history.unfinished[-1].code_only
    plan = plan_for(stack, live, target, code_only=code_only)
    plan = replace(plan, no_verify=no_verify or plan.no_verify)

    title = _show_plan(stack, live, plan, target)
    found = dangers(plan)
    options = both_options(stack, live, target) if found else ""
    require_consent(found, allowed=allow_danger or dry_run, fix=options)
    _require_cloudflare_for_hosts(stack, live, plan, target)
    if dry_run or not confirmed(f"{title}?", yes=yes):
        return apply.decline(dry_run=dry_run)

    with apply.locked(stack, f"rollback {target.number}", live):
        clock = Clock()
        try:
            run_rollback(stack, plan, clock)
        except UpdateError as error:
            raise OpsError(error.what, error.fix or commands.ops("status")) from None
        _write_settings(stack, plan)
        return apply.conclude(stack, live.history, clock, Outcome.DONE)


def _show_plan(stack: Stack, live: Live, plan: Plan, target: Revision) -> str:
    """Print what the rollback will change, and return a title for the confirmation prompt."""
    if plan.code_only and not plan.changes_images:
        what = f"the images of {target} are already running, so --code-only would change nothing"
        advice = both_options if live.history.unfinished else code_only_option
        raise OpsError(what, advice(stack, live, target))
    title = f"roll back to the images of {target}" if plan.code_only else f"roll back to {target}"
    say(f"{title}, on the stack {stack.name}", "bold")
    say(indent(render(summarize(plan)), "  "))
    return title


def _require_cloudflare_for_hosts(stack: Stack, live: Live, plan: Plan, target: Revision) -> None:
    deployed = live.history.release_of(live.history.targets[-1])
    hosts = ", ".join(sorted(plan.release.hosts ^ deployed.hosts))
    if not hosts:
        return
    say(f"  {'DNS':<11}the records of {hosts} will change, so Cloudflare must be reachable")
    token = plan.settings.cloudflare_token.get_secret_value()
    try:
        Cloudflare(token, plan.settings.dns.zone_id, optional=True).records()
    except OpsError as error:
        what = f"nothing was changed: {error.what}"
        raise OpsError(what, code_only_option(stack, live, target)) from None


def _write_settings(stack: Stack, plan: Plan) -> None:
    """Save the restored release's settings in the stack file, so that `pulumi up` keeps them."""
    file = stack.settings.file
    try:
        written = stack.settings.decrypted()
        wanted = sides.with_release(written, plan.release.settings)
        change = changes.difference(written, with_admin_emails(wanted, plan.release.admin_emails))
        if change:
            copy = save_file(file.name, file.read_text())
            say(
                f"Writing this release to {file.name}. Commit that file. The old file is saved as "
                f"{copy}"
            )
        stack.settings.write({**change, changes.IMAGES: plan.release.digests or None})
    except OpsError as error:
        fix = commands.ops(f"rollback {stack.releases().targets[-1].number}")
        say(
            f"{file.name} was not written: {error.what}\n"
            f"  fix: correct that error, then update the file: {fix}",
            "red",
        )
