"""What a rollback applies: pure functions of the history and the operator's arguments."""

from __future__ import annotations

from typing import Any

from honeydue.config import changes, digests
from honeydue.config.changes import IMAGES, RELEASE, SERVICES
from honeydue.config.messages import SettingsError
from honeydue.config.settings import Settings, parse
from honeydue.errors import OpsError
from honeydue.release.record import History, Record, Release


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


def settings_for(stack: str, history: History, record: Record, *, code_only: bool) -> Settings:
    """Return the settings of a rollback, with the digest of each image. Raises OpsError."""
    try:
        if code_only:
            return parse(stack, _with_images(stack, history, record.release))
        config = changes.with_release(history.infrastructure, record.release.settings)
        return parse(stack, {**config, IMAGES: record.release.digests})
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
    return {**config, IMAGES: {digests.key(row, builds[row]): images[row] for row in builds}}
