"""What a rollback applies: pure functions of the history and the operator's arguments."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from honeydue.config import changes, sides
from honeydue.config.changes import ADMIN_EMAILS, IMAGES, RELEASE, SERVICES, Config
from honeydue.config.messages import SettingsError
from honeydue.config.parsing import parse
from honeydue.config.settings import Settings
from honeydue.errors import OpsError
from honeydue.release.history import History, Record
from honeydue.release.plan import Plan
from honeydue.release.release import Release


def choose_record(history: History, wanted: str | None = None) -> Record:
    """Return the record to go back to. `wanted`: a number or a commit. Raises OpsError."""
    if not history.records:
        raise OpsError("there is nothing to roll back to: no release is recorded yet", "ops status")
    if wanted:
        return _find(history, wanted)
    newest = history.records[0]
    if history.is_unfinished:
        return _find(history, str(history.attempt.rollback_to or newest.number))
    number = history.past[0].number
    for record in history.past:  # A rollback's record stands for its target.
        if record.number < number:
            return record
        if record.number == number:
            number = record.rollback_to or number
    raise OpsError(f"no release before release {number} is recorded", "ops releases")


def _find(history: History, wanted: str) -> Record:
    for record in history.records:
        commits = {commit[:7] for commit in record.release.commits.values()}
        if wanted == str(record.number) or wanted[:7] in commits:
            return record
    raise OpsError(f"no release {wanted} is recorded", "ops releases")


def plan_rollback(stack: str, history: History, record: Record, *, code_only: bool) -> Plan:
    """Return the plan, whose settings have the digest of each image. Raises OpsError."""
    settings = _settings(stack, history, record, code_only=code_only)
    plan = Plan(history, settings, rollback_to=record.number, code_only=code_only)
    if not code_only and plan.release.hosts != record.release.hosts:
        what = f"{record} ran in another zone, and a rollback changes no infrastructure"
        raise OpsError(what, "put the old honeydue:dns back into the settings, then: pulumi up")
    return plan


def with_people(config: Config, emails: Sequence[str]) -> dict[str, Any]:
    """Give Access these people if it has none, because without people there is no Access."""
    people = changes.value(config, ADMIN_EMAILS) or [*emails] or None
    return changes.applied(config, {ADMIN_EMAILS: people})


def _settings(stack: str, history: History, record: Record, *, code_only: bool) -> Settings:
    release = record.release
    try:
        if code_only:
            config = _with_images(stack, history, release)
            return parse(stack, with_people(config, history.past[0].release.admin_emails))
        config = sides.with_release(history.infrastructure, release.settings)
        return parse(stack, with_people({**config, IMAGES: release.digests}, release.admin_emails))
    except SettingsError as error:
        problem = error.problems[0]
        raise OpsError(
            f"{record} does not fit what runs now: {problem.setting} {problem.cause}",
            "try it with or without --code-only, or take another one of: ops releases",
        ) from None


def _with_images(stack: str, history: History, old: Release) -> dict[str, Any]:
    """Return today's settings with the old images. A row that is newer than those keeps its own."""
    current = history.past[0].release
    config = history.config
    config[RELEASE] = old.settings.get(RELEASE) or config.get(RELEASE)
    for name, row in config[SERVICES].items():
        if old_row := old.settings[SERVICES].get(name):
            for field in ("build", "image"):
                row.pop(field, None)
                if field in old_row:
                    row[field] = old_row[field]
    # Today's variables can be build arguments, and so give the same image another key.
    images = current.images | old.images
    builds = parse(stack, config).builds
    return {**config, IMAGES: {builds[row].key(row): images[row] for row in builds}}
