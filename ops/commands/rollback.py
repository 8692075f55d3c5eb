"""`ops rollback [RELEASE]`: applies one record. It builds nothing, and undoes no migration."""

from __future__ import annotations

from textwrap import indent
from typing import Annotated

import typer

from honeydue.clients.cloudflare import Cloudflare
from honeydue.config import changes, sides
from honeydue.errors import OpsError
from honeydue.release.history import History, Record
from honeydue.release.plan import Plan
from honeydue.release.rollback import choose_record, plan_rollback, with_people
from honeydue.release.summary import summarize
from ops.command import AllowDanger, BreakLock, Commands, DryRun, StackOption, Yes
from ops.local_files import save_file
from ops.pulumi.dangers import require_consent
from ops.pulumi.failures import UpdateError
from ops.pulumi.stack import Stack
from ops.release import apply
from ops.release.apply import Outcome
from ops.terminal import Clock, confirmed, say

Wanted = Annotated[
    str | None, typer.Argument(help="A number or a commit.", show_default="the one before this one")
]
CodeOnly = Annotated[
    bool, typer.Option("--code-only", help="Only its images, with the settings that run now.")
]

app = Commands(first=None)  # The settings file may be stale or broken.


@app.add
def rollback(
    stack: StackOption,
    release: Wanted = None,
    *,
    code_only: CodeOnly = False,
    dry_run: DryRun = False,
    yes: Yes = False,
    allow_danger: AllowDanger = False,
    break_lock: BreakLock = False,
) -> Outcome:
    """Go back to a recorded release, with its images and its settings."""
    if not dry_run:
        apply.require_no_running_command(stack, break_lock=break_lock)
    history = stack.releases()
    record = choose_record(history, release)
    if history.is_unfinished and not release:  # A rollback goes on as it began.
        code_only = code_only or history.attempt.code_only
    plan = plan_rollback(stack.name, history, record, code_only=code_only)

    title = _show_plan(plan, record, code_only=code_only, allowed=allow_danger or dry_run)
    _require_cloudflare_for_hosts(plan, record)
    if dry_run or not confirmed(f"{title}?", yes=yes):
        return apply.decline(dry_run=dry_run)

    with apply.locked(stack, f"rollback {record.number}", history):
        clock = Clock()
        _apply(stack, record, clock, code_only=code_only)
        _write_settings(stack, plan)
        return apply.conclude(stack, clock, Outcome.DONE)


def _show_plan(plan: Plan, record: Record, *, code_only: bool, allowed: bool) -> str:
    """Print its summary, and return its title. Refuse a danger that is not `allowed`."""
    other_way = _code_only(plan.history, record)
    if code_only and not plan.is_an_attempt:
        raise OpsError(f"the images of {record} run already", other_way)
    title = f"roll back to the images of {record}" if code_only else f"roll back to {record}"
    say(f"{title}, on the stack {plan.settings.stack}", "bold")
    summary = summarize(plan)
    say(indent(str(summary), "  "))
    whole = f"the whole release all the same: ops rollback {record.number} --allow-danger"
    require_consent(summary.dangers, allowed=allowed, fix=f"{whole}\n       {other_way}")
    return title


def _apply(stack: Stack, record: Record, clock: Clock, *, code_only: bool) -> None:
    try:
        apply.apply_record(stack, record, clock, code_only=code_only)
    except UpdateError as error:
        other = "To take another release, name its number: ops releases"
        raise OpsError(error.what, f"{error.fix or 'ops status'}\n       {other}") from None


def _code_only(history: History, target: Record) -> str:
    """Offer the target's images. If they run already, offer the ones before them."""
    for record in history.records[history.records.index(target) :]:
        if history.is_unfinished or record.release.images != history.past[0].release.images:
            return f"only the images of {record}: ops rollback {record.number} --code-only"
    return "no earlier release has other images, so for anything else edit the settings: pulumi up"


def _require_cloudflare_for_hosts(plan: Plan, record: Record) -> None:
    hosts = ", ".join(sorted(plan.release.hosts ^ plan.history.past[0].release.hosts))
    if not hosts:
        return
    say(f"  {'DNS':<11}Cloudflare is needed for the records of {hosts}")
    token = plan.settings.cloudflare_token.get_secret_value()
    try:
        Cloudflare(token, plan.settings.dns.zone_id, optional=True).records()
    except OpsError as error:
        what = f"nothing was changed: {error.what}"
        raise OpsError(what, _code_only(plan.history, record)) from None


def _write_settings(stack: Stack, plan: Plan) -> None:
    """Write the release into the operator's file, or else the next `up` would undo the rollback."""
    file = stack.settings.file
    try:
        written = stack.settings.decrypted()
        wanted = sides.with_release(written, plan.release.settings)
        change = changes.difference(written, with_people(wanted, plan.release.admin_emails))
        if change:
            copy = save_file(file.name, file.read_text())
            say(f"{file.name} gets this release. Commit it. Your old version is {copy}")
        stack.settings.write({**change, changes.IMAGES: plan.release.digests or None})
    except OpsError as error:
        fix = stack.addressed(f"ops rollback {stack.releases().past[0].number}")
        say(
            f"{file.name} was not written: {error.what}\n  fix: correct it, then: {fix}",
            "red",
        )
