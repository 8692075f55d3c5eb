"""`ops rollback [COMMIT]`: production runs an earlier release again, without a build.

A release is a commit with its table, variables and secrets. Nothing here undoes a migration.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Annotated

import typer

from honeydue.errors import OpsError
from ops.cluster import drift
from ops.command import BreakLock, Commands, DryRun, ServiceOption, StackOption, Yes
from ops.pulumi.changes import (
    Config,
    applied,
    difference,
    is_credential,
    table_of,
    with_dependencies,
)
from ops.pulumi.history import (
    ERRORS,
    ROLL_BACK,
    UNDO,
    PastRelease,
    edits_outside,
    find,
    good_before,
    last_good,
    running,
    timeline,
    updates,
    way_back,
)
from ops.pulumi.scope import Scope, source_of
from ops.pulumi.stack import keep
from ops.pulumi.state import pending_types
from ops.release.apply import Outcome, ReleaseRequest, apply, begin
from ops.release.exclusions import waiting_edits
from ops.release.unfinished import unfinished_release, way_back_of
from ops.terminal import say

app = Commands()


@app.add
def rollback(
    stack: StackOption,
    to: Annotated[
        str | None,
        typer.Argument(metavar="COMMIT", show_default="the good release before this one"),
    ] = None,
    *,
    service: ServiceOption = "",
    dry_run: DryRun = False,
    yes: Yes = False,
    break_lock: BreakLock = False,
) -> Outcome:
    """Go back to the last good release, whether the commit or a setting has changed since."""
    killed = begin(stack, dry_run=dry_run, break_lock=break_lock)
    recorded, mine = updates(stack, 100, secrets=True), stack.config(secrets=True)
    drifts = drift.compare(stack, stack.connect()) if killed else []
    unfinished = unfinished_release(killed, recorded, stack.state(), drifts)
    if not service and not to and unfinished:
        service = unfinished.service
    elif not service and not to and recorded and recorded[0].result != "succeeded":
        service = _row_of(recorded[0])  # that release is what has to go back
    if service:
        scope = Scope.of_row(service, [mine, *(update.config for update in recorded)])
    else:
        scope = _usual_scope(recorded, commit_is_named=bool(to))
    history = timeline(recorded, scope)
    commit = running(stack.connect(), scope, mine) or scope.commit(mine)
    is_meant = killed and unfinished and unfinished.service == service
    noted = way_back_of(killed, history) if killed and is_meant else None
    now = applied(mine, scope.releasing(commit, mine))
    # The file may have edits that never ran, or lack another clone's. Only a killed run of Pulumi,
    # which leaves no history, can have brought them.
    if history and history[0].commit == commit:
        was_killed = pending_types(stack.state()) or history[0].was_refreshed
        now = now if was_killed and history[0].result == "succeeded" else history[0].config
    target = find(history, to) if to else noted or _target(history, now)
    change = way_back(history, target, mine)
    other_code = target.commit != commit or any(path.endswith(".image") for path in change)
    if other_code and (credentials := [path for path in change if is_credential(path)]):
        print(
            f"These stay, because their old values may not work any more: {', '.join(credentials)}"
        )
        change = {path: change[path] for path in change if path not in credentials}
    change = with_dependencies(change, mine, target.config)
    edits = difference(mine, history[0].config)
    own = scope.difference(mine, history[0].config)
    if not dry_run and edits.keys() & own.keys():
        print(f"{stack.file.name} has edits that production does not have. They go back, too.")
        print(f"Your version of the file: {keep(stack.file.name, stack.file.read_text())}")
    completed = next((past for past in recorded if past.result in ("succeeded", ERRORS)), None)
    request = ReleaseRequest(
        f"{ROLL_BACK}{target}{scope.option}",
        f"rollback{scope.option}",
        change,
        scope=scope,
        postponed={
            **edits_outside(scope, applied(mine, change), recorded),
            **waiting_edits(stack, completed),
        },
        target=target,
        yes=yes,
        dry_run=dry_run,
    )
    return apply(stack, request, recorded)


def _row_of(release: PastRelease) -> str:
    """The row that was named with --service, or ""."""
    named = re.search(r" --service ([\w-]+)", release.message.partition(": ")[0])
    return named[1] if named else ""


def _usual_scope(recorded: Sequence[PastRelease], *, commit_is_named: bool) -> Scope:
    """Leaves the rows of other repositories, unless the release that is taken back has changed
    them itself: an edit of the settings, deployed without --service."""
    usual, before = Scope.of_the_application(), last_good(timeline(recorded)[1:])
    if not before or recorded[0].message.startswith((UNDO, ROLL_BACK)):
        return usual
    last = recorded[0]
    rows = {**table_of(before.config), **table_of(last.config)}
    changed = {
        source_of(row): name
        for name, row in rows.items()
        if not usual.has(source_of(row))
        and Scope.of_row(name, [last.config, before.config]).difference(before.config, last.config)
    }
    if not commit_is_named and not _row_of(last):
        return Scope.of_the_application(also=changed.keys())
    for name in changed.values():
        advice = f"To take that back: ops rollback --service {name}"
        say(f"The last release has changed {name}, which stays as it is. {advice}", "yellow")
    return usual


def _target(history: Sequence[PastRelease], now: Config) -> PastRelease:
    """`now`: the settings that production runs with."""
    failed = [release for release in history[:1] if release.result != "succeeded"]
    is_its_own = failed and _row_of(failed[0]) == failed[0].scope.row
    if (
        is_its_own
        and failed[0].result != ERRORS
        and failed[0].message.startswith((UNDO, ROLL_BACK))
    ):
        return failed[0]  # the same rollback again
    if target := good_before(history, now):
        return target
    what = "there is nothing to roll back to: no release before this one was good"
    raise OpsError(what, "ops status")
