"""Chooses a rollback's target and settings from the history and the operator's arguments."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Sequence
from typing import Any

from honeydue import commands
from honeydue.config import changes
from honeydue.config.changes import ADMIN_EMAILS, IMAGES, RELEASE, SERVICES, Config
from honeydue.config.messages import SettingsError
from honeydue.config.parsing import parse
from honeydue.config.settings import Settings
from honeydue.errors import OpsError
from honeydue.release.history import KEPT, History, Revision
from honeydue.release.planning.plan import Plan
from honeydue.release.release import Release


def choose_target(history: History, wanted: str | None = None) -> Revision:
    """Return the revision to roll back to. Raises OpsError.

    `wanted` is the revision number or Git commit that the operator specified, if any.
    """
    deployed = history.deployed
    if not deployed:
        raise OpsError(
            "there is nothing to roll back to: no deploy has succeeded", commands.ops("status")
        )
    if wanted:
        return _find(history, wanted)
    if history.unfinished:  # Rerunning an unfinished rollback resumes it.
        return _find(history, str(history.unfinished[-1].rollback_to or deployed.number))
    last = history.revisions[-1]
    if last.action == "infrastructure" and not last.has_succeeded:
        return deployed
    return _previous(history, deployed)


def _previous(history: History, deployed: Revision) -> Revision:
    """Return the newest release that differs from the deployed one, and was not rolled back."""
    rejected = {deployed.release}
    for revision in reversed(history.targets):
        if revision.status == "rolled-back":
            rejected.add(revision.release)
        elif revision.release not in rejected:
            return revision
    raise OpsError(
        f"no earlier release to roll back to: every stored release is the same as {deployed}, "
        "has failed, or was rolled back",
        commands.ops("releases"),
    )


def _find(history: History, wanted: str) -> Revision:
    for revision in reversed(history.targets):
        commits = {commit[:7] for commit in revision.commits.values()}
        if wanted == str(revision.number) or wanted[:7] in commits:
            return revision
    raise OpsError(
        f"{wanted} is not one of the last {KEPT} successful releases", commands.ops("releases")
    )


def plan_rollback(stack: str, history: History, target: Revision, *, code_only: bool) -> Plan:
    """Return the rollback plan, with every image pinned to its digest. Raises OpsError."""
    settings = _settings(stack, history, target, code_only=code_only)
    plan = Plan(history, settings, command="rollback", rollback_to=target, code_only=code_only)
    if not code_only and plan.release.hosts != history.release_of(target).hosts:
        what = f"{target} used another DNS zone, and a rollback does not change infrastructure"
        raise OpsError(
            what, f"restore the old honeydue:dns settings, then: {commands.pulumi('up')}"
        )
    return plan


def later_schema_changes(history: History, target: int, database: str) -> list[Revision]:
    """Return the revisions after `target` that may have migrated this database, oldest first.

    These are the revisions that ran a `preDeploy` job. If there are none, return the revisions that
    took a backup, because their new images may have migrated the database on startup.
    """
    later = [one for one in _after(history, target) if one.database == database]
    return [one for one in later if one.migrations] or [one for one in later if one.backup]


def _after(history: History, target: int) -> Iterator[Revision]:
    """Return the history entries whose database migrations may be newer than `target`'s code.

    These are normally the entries after revision number `target`. But if, for example, `target` is
    7 and was a rollback to 4, it runs the code of revision 4, so the result starts at 5.
    """
    for revision in reversed(history.revisions):
        if revision.number == target:
            target = revision.rollback_to or target
    return (revision for revision in history.revisions if revision.number > target)


def failed_rollback(history: History, target: Revision) -> Revision | None:
    """Return the last rollback to this target, if it failed and nothing has succeeded since."""
    for revision in reversed(history.unfinished):
        if revision.rollback_to == target.number:
            return revision if revision.status == "failed" and not revision.interrupted else None
    return None


def recovery(history: History) -> str:
    """Return advice on how to recover from a failed or interrupted deploy.

    The advice never suggests a rollback that has already failed.
    """
    if not (history.unfinished and history.deployed):
        return commands.ops("status")
    target = choose_target(history)
    if not (failed := failed_rollback(history, target)):
        return commands.ops("rollback")
    options = [f"commit a fix, then deploy it: {commands.ops('deploy')}"]
    deployed = history.deployed
    if target.release != deployed.release and not failed_rollback(history, deployed):
        command = commands.ops(f"rollback {deployed.number} --allow-danger")
        options.append(f"or return to {deployed}: {command}")
    if migrations := later_schema_changes(history, target.number, failed.database):
        options += _restore_options(history, target, migrations)
    return "\n       ".join(options)


def _restore_options(
    history: History, target: Revision, migrations: Sequence[Revision]
) -> Iterator[str]:
    """Yield advice on which database backup to restore when rolling back to `target`.

    `migrations` are the deploys that may have changed the schema since `target`'s code was first
    deployed. Each normally took a backup first. Suggest the earliest such backup after `target`.
    If `target` was itself a rollback, migrations before it may also be at fault, so suggest the
    backup of the oldest migration too.
    """
    oldest = migrations[0]
    nearest = next((one for one in migrations if one.number > target.number), oldest)
    yield from _restore_advice(history, target, nearest)
    if nearest != oldest and oldest.backup:
        yield f"if the earlier migration of {oldest} is the cause: {_restore_command(oldest)}"


def _restore_advice(history: History, target: Revision, migrated: Revision) -> Iterator[str]:
    if not migrated.backup:
        command = commands.ops("database")
        yield f"or restore a backup from before the migration of {migrated}: {command}"
        return
    time = migrated.time[:16].replace("T", " ")
    yield f"or restore the backup taken before {migrated}, losing all writes since {time} UTC:"
    # Reset the images in the config first. Otherwise the deploy that switches to the restored
    # database would migrate it again.
    old = history.release_of(target).settings
    images: dict[str, Any] = {}
    for release in history.releases_of([*history.live, *history.unfinished]):
        images |= changes.difference(release.settings, old)
    for path, image in images.items():
        if image and re.fullmatch(rf"{RELEASE}|{SERVICES}\.[^.]+\.(image|build\.commit)", path):
            option = "" if path == RELEASE else "--type string --path "
            yield "  " + commands.pulumi(f"config set {option}{path} {image}")
    yield f"  {_restore_command(migrated)}"


def _restore_command(migrated: Revision) -> str:
    name = f"{migrated.database.partition('/')[2]}_before_{migrated.number}"
    return commands.ops(f"database restore {migrated.backup} {shlex.quote(name)}")


def with_admin_emails(config: Config, emails: Sequence[str]) -> dict[str, Any]:
    """Return the stack config with `adminEmails` set to `emails`, unless it is already set.

    That setting lists who may log in to the admin hosts through Cloudflare Access. Without it,
    those hosts would require no Cloudflare login.
    """
    people = changes.value(config, ADMIN_EMAILS) or [*emails] or None
    return changes.applied(config, {ADMIN_EMAILS: people})


def _settings(stack: str, history: History, target: Revision, *, code_only: bool) -> Settings:
    release = history.release_of(target)
    try:
        if code_only:
            live = history.release_of(history.live[-1])
            config = _with_images(stack, history.config_of(live), live, release)
            return parse(stack, with_admin_emails(config, live.admin_emails))
        config = history.config_of(release)
        return parse(
            stack, with_admin_emails({**config, IMAGES: release.digests}, release.admin_emails)
        )
    except SettingsError as error:
        problem = error.problems[0]
        other_way = "without" if code_only else "with"
        raise OpsError(
            f"{target} is incompatible with the live settings: {problem.setting} {problem.cause}",
            f"try {other_way} --code-only, or choose another revision: {commands.ops('releases')}",
        ) from None


def _with_images(stack: str, config: dict[str, Any], live: Release, old: Release) -> dict[str, Any]:
    """Return `config` with the images of the `old` release, for a `--code-only` rollback.

    A service that did not exist in the old release keeps its current image.
    """
    config[RELEASE] = old.settings.get(RELEASE) or config.get(RELEASE)
    for name, service in config[SERVICES].items():
        if old_service := old.settings[SERVICES].get(name):
            for field in ("build", "image"):
                service.pop(field, None)
                if field in old_service:
                    service[field] = old_service[field]
    # Current variables can be build arguments, which changes the build key of the same image.
    images = live.images | old.images
    builds = parse(stack, config).builds
    return {**config, IMAGES: {builds[name].key(name): images[name] for name in builds}}
