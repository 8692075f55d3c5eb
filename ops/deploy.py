"""`ops deploy [COMMIT]`: production gets a commit of the application, and the settings.

`pulumi up` builds the images of a new commit, runs each `preDeploy`, and rolls the services whose
image or settings changed: the primary first, the others when it is healthy. ops/release/apply.py
says what happens after a failure.
"""

from __future__ import annotations

import sys
from functools import partial
from typing import Annotated

import typer

from honeydue.config import services
from honeydue.errors import OpsError
from honeydue.images import build
from ops import database
from ops.command import BreakLock, Commands, DryRun, ServiceOption, StackOption, Yes
from ops.pulumi.changes import SERVICES, Change, Config, is_credential, is_variable, table_of, value
from ops.pulumi.history import edits_outside, updates
from ops.pulumi.scope import EVERYTHING, Scope
from ops.pulumi.settings import PartialSettings
from ops.pulumi.stack import Stack
from ops.pulumi.state import JOB
from ops.release.apply import Outcome, ReleaseRequest, apply, begin
from ops.release.commits import Checkout
from ops.release.plan import Plan
from ops.terminal import confirmed, paint

app = Commands()


@app.add
def deploy(
    stack: StackOption,
    commit: Annotated[str | None, typer.Argument(show_default="the checked-out commit")] = None,
    *,
    service: ServiceOption = "",
    no_rollback: Annotated[
        bool,
        typer.Option("--no-rollback", help="After a failure, keep the new release."),
    ] = False,
    no_backup: Annotated[
        bool, typer.Option("--no-backup", help="Take no backup before a release that may migrate.")
    ] = False,
    canary: Annotated[
        bool, typer.Option("--canary", help="Stop after the primary's first new pod, and ask you.")
    ] = False,
    dry_run: DryRun = False,
    yes: Yes = False,
    break_lock: BreakLock = False,
) -> Outcome:
    """Release a commit, with your settings. If it fails, the last good release comes back."""
    if canary and not dry_run and not sys.stdin.isatty():
        what = "--canary asks you whether to go on, and there is no terminal to ask on"
        raise OpsError(what, "run it in a terminal, or without --canary")
    config = stack.config()
    scope = Scope.of_row(service, [config]) if service else EVERYTHING
    new = _commit(stack, scope, commit)
    begin(stack, dry_run=dry_run, break_lock=break_lock)
    recorded = updates(stack, secrets=True)
    options = scope.option + " --no-rollback" * no_rollback + " --canary" * canary
    options += " --no-backup" * no_backup
    title = f"deploy {new or 'the settings'}{scope.option}"
    request = ReleaseRequest(
        title,
        f"deploy {new}".strip() + options,
        {**_first_commits(stack, scope), **scope.releasing(new, config)},
        scope=scope,
        postponed=edits_outside(scope, stack.config(secrets=True), recorded) if service else {},
        yes=yes,
        dry_run=dry_run,
        roll_back=not no_rollback,
        canary=_primary(scope, config) if canary else "",
        first=(lambda _: None) if no_backup else partial(save_database, title=title, yes=yes),
    )
    return apply(stack, request, recorded)


def _commit(stack: Stack, scope: Scope, wanted: str | None) -> str:
    """The short name of the commit. Empty when these rows are not built."""
    config = stack.config()
    rows = scope.released(config)
    if not rows and SERVICES in config:
        if wanted:
            what = f"there is nothing to build from {wanted}: no such row has a build"
            raise OpsError(what, "run the same without a commit, or name a row with --service")
        return ""
    checkout = Checkout(stack, next(iter(rows), None))
    commit = checkout.short(wanted or "HEAD")
    if not wanted:
        for warning in build.left_out(str(checkout.folder)):
            print(paint(warning, "yellow"))
    return commit


def _first_commits(stack: Stack, scope: Scope) -> Change:
    """A new row of another repository begins with the commit that is checked out there."""
    rows = [] if scope.row else services.built(table_of(stack.config()))
    return {
        f"{SERVICES}.{row.name}.build.commit": Checkout(stack, row).short("HEAD")
        for row in rows
        if row.repository and not value(stack.config(), f"{SERVICES}.{row.name}.build.commit")
    }


def _primary(scope: Scope, config: Config) -> str:
    for row in scope.rows(config):
        if row.primary and not row.singleton:
            return row.name
    raise OpsError(
        "a canary is a pod of the primary, and this release has no primary with rolling updates",
        f"run it without --canary, or: pulumi config set --path {SERVICES}.ROW.primary true",
    )


def save_database(plan: Plan, *, title: str, yes: bool) -> None:
    """Takes a backup before a release that may migrate the database: no rollback undoes that."""
    if not PartialSettings(plan.draft).has_backups or not _may_migrate(plan):
        return
    try:
        database.run(plan.draft, "backup", PURPOSE=f"before {title}")
    except OpsError as error:
        print(paint(f"the release may migrate the database. Its backup failed: {error}", "red"))
        if yes or not confirmed("Release it without a backup?", yes=False):
            fix = f"{error.fix}\n       To release without a backup, add --no-backup"
            raise OpsError("nothing was released", fix) from None


def _may_migrate(plan: Plan) -> bool:
    """True when a `preDeploy` runs, unless its image stays and only variables change that do not
    lead to another database. Without one, the application may migrate when it starts, and the names
    of the changed files decide."""
    if not plan.good:
        return True
    if any(step.type == JOB and step.op.value != "delete" for step in plan.steps or ()):
        paths = EVERYTHING.difference(plan.good.config, plan.config)
        has_a_new_image = any("Command::release" in step.urn for step in plan.steps or ())
        return (
            has_a_new_image
            or not paths
            or any(is_credential(path) or not is_variable(path) for path in paths)
        )
    commit = EVERYTHING.commit(plan.config)
    return bool(commit) and Checkout(plan.draft).may_migrate(plan.good.commit, commit)
