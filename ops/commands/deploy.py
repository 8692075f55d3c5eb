"""`ops deploy [COMMIT]`: deploys a git commit with `pulumi up`, and rolls back on failure."""

from __future__ import annotations

from dataclasses import replace
from typing import Annotated

import typer

from honeydue import commands
from honeydue.config import operation
from honeydue.config.changes import IMAGES, Change
from honeydue.errors import OpsError
from honeydue.release.history import History
from honeydue.release.planning.dangers import dangers
from honeydue.release.planning.restore import failed_rollback, recovery
from honeydue.release.planning.summary import Label, summarize
from ops.cluster.consent import Live, require_consent, show_dangers, ways_to_proceed
from ops.command import AllowDanger, BreakLock, Commands, DryRun, NoVerify, StackOption, Yes
from ops.pulumi.engine import variables
from ops.pulumi.failures import UpdateError
from ops.pulumi.stack import Stack
from ops.release import apply
from ops.release.apply import Outcome
from ops.release.commits import choose_commits
from ops.release.preview import losses, show_preview
from ops.release.restore import both_options, plan_for, run_rollback
from ops.terminal import Clock, confirmed, report, say
from ops.vendors.inventory import require_vendors
from ops.vendors.state import complete_state, pending_types

Commit = Annotated[
    str | None, typer.Argument(help="The commit to deploy.", show_default="the checked-out commit")
]
Service = Annotated[
    str, typer.Option(metavar="SERVICE", help="Deploy a commit of this service's own repository.")
]
NoRollback = Annotated[
    bool, typer.Option("--no-rollback", help="Do not roll back if the deploy fails.")
]
NoBackup = Annotated[
    bool, typer.Option("--no-backup", help="Skip the database backup before the deploy.")
]

app = Commands()


@app.add
def deploy(
    stack: StackOption,
    commit: Commit = None,
    *,
    service: Service = "",
    no_rollback: NoRollback = False,
    no_backup: NoBackup = False,
    no_verify: NoVerify = False,
    dry_run: DryRun = False,
    yes: Yes = False,
    allow_danger: AllowDanger = False,
    break_lock: BreakLock = False,
) -> Outcome:
    """Deploy a commit with the current settings, and roll back if the deploy fails."""
    commits = choose_commits(stack, service, commit)
    title = f"deploy {next(iter(commits.values()), 'the settings')}"
    if not dry_run:
        apply.require_no_running_command(stack, break_lock=break_lock)
        _require_a_rollback_target(stack.releases(), no_rollback=no_rollback)
    live = Live.of(stack)
    flags = {
        f"--service {service}": service,
        "--no-rollback": no_rollback,
        "--no-backup": no_backup,
        "--no-verify": no_verify,
    }
    command = commands.ops(" ".join(filter(None, ["deploy", commit, *filter(flags.get, flags)])))

    say(f"{title}, on the stack {stack.name}", "bold")
    skipped = {operation.NO_BACKUP: no_backup, operation.NO_VERIFY: no_verify}
    with stack.draft() as draft, variables(**{name: "1" for name in skipped if skipped[name]}):
        draft.settings.write(commits)
        steps = show_preview(draft)
        found = [*dangers(live.plan(draft)), *losses(steps)]
        require_consent(found, allowed=allow_danger or dry_run, fix=ways_to_proceed(found, command))
        if dry_run or not confirmed(f"{title}?", yes=yes):
            return apply.decline(dry_run=dry_run)
        require_vendors(draft, [step.type for step in steps])

        with apply.locked(draft, title, live):
            outcome = _release(draft, title, no_rollback=no_rollback)
            _write_settings(stack, commits, outcome)
            return outcome


def _require_a_rollback_target(history: History, *, no_rollback: bool) -> None:
    if not history.deployed and not no_rollback:
        what = (
            "no release is recorded yet, so there is nothing to roll back to if this deploy fails"
        )
        fix = f"record the running release: {commands.pulumi('up')}; or rerun with --no-rollback"
        raise OpsError(what, fix)


def _release(draft: Stack, title: str, *, no_rollback: bool) -> Outcome:
    """Run `pulumi up`, and roll back after a failure unless `no_rollback` is set.

    `draft` is the stack with a temporary settings file that contains the commits to deploy.
    """
    if pending_types(draft.backend.state()):
        complete_state(draft)
    before = draft.releases()
    clock = Clock()
    try:
        apply.run_up(draft, title, clock)
    except UpdateError as error:
        if no_rollback or len(draft.releases().unfinished) <= len(before.unfinished):
            raise
        return _roll_back(draft, error, clock)
    return apply.conclude(draft, before, clock, Outcome.DONE)


def _write_settings(stack: Stack, commits: Change, outcome: Outcome) -> None:
    """Write the commits and image digests to the settings file, if they were deployed."""
    deployed = stack.releases().current
    if deployed and outcome in (Outcome.DONE, Outcome.STILL_FAILING):
        stack.settings.write({**commits, IMAGES: deployed.digests or None})


def _roll_back(stack: Stack, error: UpdateError, clock: Clock) -> Outcome:
    """Roll back to the last successful release after a failed deploy.

    Raises OpsError if the rollback fails, or has dangerous changes that the operator must approve.
    """
    is_generic = error.fix == recovery(stack.releases())
    report(OpsError(error.what, "" if is_generic else error.fix))
    live = Live.of(stack)
    target = live.history.targets[-1]
    if failed_rollback(live.history, target):
        what = f"the deploy was not rolled back, because a rollback to {target} has already failed"
        raise OpsError(what, recovery(live.history))
    plan = replace(plan_for(stack, live, target), command="auto-rollback")
    if found := dangers(plan):
        say(f"\nA rollback to {target} needs your decision:", "bold")
        show_dangers(found)
        what = "the deploy failed, and was not rolled back"
        raise OpsError(what, both_options(stack, live, target))
    clock.say_once(f"rolling back to {target}")
    for label, text in summarize(plan):
        if label is Label.MIGRATION:
            clock.say_once(text)
    clock.forget()
    try:
        run_rollback(stack, plan, clock)
    except OpsError as again:
        what = f"the rollback failed too: {again.what}"
        raise OpsError(what, again.fix or commands.ops("status")) from None
    outcome = Outcome.ROLLED_BACK if stack.changes else Outcome.UNCHANGED
    return apply.conclude(stack, live.history, clock, outcome)
