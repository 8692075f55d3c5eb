"""`ops deploy [COMMIT]`: sets the commit, runs `pulumi up`, and goes back after a failure."""

from __future__ import annotations

from typing import Annotated

import typer

from honeydue.config import mode
from honeydue.config.changes import IMAGES, Change
from honeydue.errors import OpsError
from honeydue.release.history import History
from ops.command import AllowDanger, BreakLock, Commands, DryRun, StackOption, Yes
from ops.pulumi.dangers import dangers_of, require_consent
from ops.pulumi.engine import variables
from ops.pulumi.failures import UpdateError
from ops.pulumi.stack import Stack
from ops.release import apply
from ops.release.apply import Outcome
from ops.release.canary import choose_primary, with_canary
from ops.release.commits import choose_commits
from ops.release.preview import losses, show_preview
from ops.terminal import Clock, confirmed, report, say
from ops.vendors.inventory import require_vendors
from ops.vendors.state import complete_state, pending_types

Commit = Annotated[str | None, typer.Argument(show_default="the checked-out commit")]
Service = Annotated[
    str, typer.Option(metavar="ROW", help="The commit is of this row's repository.")
]
NoRollback = Annotated[bool, typer.Option("--no-rollback", help="Do not go back after a failure.")]
NoBackup = Annotated[bool, typer.Option("--no-backup", help="Take no backup before the release.")]
Canary = Annotated[bool, typer.Option("--canary", help="Ask after the primary's first new pod.")]

app = Commands()


@app.add
def deploy(
    stack: StackOption,
    commit: Commit = None,
    *,
    service: Service = "",
    no_rollback: NoRollback = False,
    no_backup: NoBackup = False,
    canary: Canary = False,
    dry_run: DryRun = False,
    yes: Yes = False,
    allow_danger: AllowDanger = False,
    break_lock: BreakLock = False,
) -> Outcome:
    """Release a commit, with your settings. If it fails, the last good release comes back."""
    canary_row = choose_primary(stack) if canary and not dry_run else ""
    commits = choose_commits(stack, service, commit)
    title = f"deploy {next(iter(commits.values()), 'the settings')}"
    if not dry_run:
        apply.require_no_running_command(stack, break_lock=break_lock)
        _require_a_way_back(stack.releases(), no_rollback=no_rollback)
    history = stack.releases()

    say(f"{title}, on the stack {stack.name}", "bold")
    with stack.draft() as draft, variables(**{mode.NO_BACKUP: "1"} if no_backup else {}):
        draft.settings.write(commits)
        steps = show_preview(draft)
        require_consent([*dangers_of(draft), *losses(steps)], allowed=allow_danger or dry_run)
        if dry_run or not confirmed(f"{title}?", yes=yes):
            return apply.decline(dry_run=dry_run)
        require_vendors(draft, [step.type for step in steps])

        with apply.locked(draft, title, history):
            outcome = _release(draft, title, canary_row, no_rollback=no_rollback)
            _write_settings(stack, commits, outcome)
            return outcome


def _require_a_way_back(history: History, *, no_rollback: bool) -> None:
    if not history.past and not no_rollback:
        what = "no release is recorded yet, so a failed deploy could not go back"
        raise OpsError(what, "record what runs: pulumi up; or run the same with --no-rollback")


def _release(draft: Stack, title: str, canary_row: str, *, no_rollback: bool) -> Outcome:
    """Run `up`, and go back after a failure. An empty `canary_row` means no canary."""
    if pending_types(draft.backend.state()):
        complete_state(draft)
    clock = Clock()
    try:
        with with_canary(draft.connect(), canary_row):
            apply.run_up(draft, title, clock)
    except UpdateError as error:
        if no_rollback or not _has_a_way_back(draft.releases()):
            raise
        return _go_back(draft, error, clock)
    return apply.conclude(draft, clock, Outcome.DONE)


def _write_settings(stack: Stack, commits: Change, outcome: Outcome) -> None:
    """Write the commits and the images into the operator's file, if they run."""
    if outcome in (Outcome.DONE, Outcome.STILL_FAILING):
        stack.settings.write({**commits, IMAGES: stack.releases().past[0].release.digests or None})


def _has_a_way_back(history: History) -> bool:
    """Return True when a release has failed, and the newest record is what ran before it."""
    return history.is_unfinished and not history.unverified


def _go_back(stack: Stack, error: UpdateError, clock: Clock) -> Outcome:
    report(OpsError(error.what, "" if error.fix == "ops rollback" else stack.addressed(error.fix)))
    newest = stack.releases().records[0]
    clock.say_once(f"going back to {newest}")
    clock.forget()
    try:
        apply.apply_record(stack, newest, clock)
    except OpsError as again:
        raise OpsError(
            f"the rollback failed too: {again.what}", again.fix or "ops status"
        ) from None
    return apply.conclude(stack, clock, Outcome.ROLLED_BACK if stack.changes else Outcome.UNCHANGED)
