"""The backups of the users' data in their bucket, and whether they are well."""

from __future__ import annotations

import json
import os
import re
import subprocess
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any, Final

import httpx
from lightkube.resources.batch_v1 import CronJob

from honeydue.application.database_jobs import restic_variables
from honeydue.application.database_runs import BOOK
from honeydue.clients.diagnosis import Finding
from honeydue.clients.durations import ago
from honeydue.clients.log_lines import sanitize
from honeydue.clients.objects import created, filled
from honeydue.clients.processes import run
from honeydue.clients.waiting import waiting_for
from honeydue.config.timeouts import OPTIONAL_SECONDS
from honeydue.errors import OpsError, UnreachableError
from ops.pulumi.stack import Stack

TIMEOUT_SECONDS: Final = 20  # seconds until the bucket answers
# What restic calls them (database.sh).
BACKUP: Final = "/database"
TEST: Final = "/rows"
_PURPOSE: Final = "purpose="
# The limits expire at noon UTC, so that no alert comes at night.
BACKUP_LIMIT: Final = timedelta(hours=34)
TEST_LIMIT: Final = timedelta(hours=200)


@dataclass(frozen=True)
class ResticSnapshot:
    """`note`: the size of the backed-up database; of a test, what had vanished since the last."""

    id: str
    at: datetime
    note: str
    purpose: str
    """Of a backup: "nightly", "by hand", or "before 237c6b8"."""


def snapshots(stack: Stack) -> dict[str, list[ResticSnapshot]]:
    """BACKUP and TEST → their snapshots in the bucket, newest first."""
    settings = stack.settings.backups
    if not settings:
        raise OpsError("no backups are set up", f"set honeydue:database.backups ({BOOK})")
    credentials = restic_variables(settings, f"{stack.settings.cluster_name}-{stack.name}")
    if s3 := os.environ.get("HONEYDUE_S3"):  # another address of the vendor
        credentials["RESTIC_REPOSITORY"] = re.sub(
            "https://[^/]+", s3, credentials["RESTIC_REPOSITORY"]
        )
    by_path: dict[str, list[ResticSnapshot]] = {BACKUP: [], TEST: []}
    for entry in reversed(_ask_restic(credentials)):
        by_path.setdefault(entry["paths"][0], []).append(_snapshot(entry))
    return by_path


@waiting_for("the bucket of the backups")
def _ask_restic(credentials: Mapping[str, str]) -> list[Any]:
    _must_answer(credentials["RESTIC_REPOSITORY"].removeprefix("s3:"))
    words = ("snapshots", "--json", "--no-lock")
    try:
        done = run("restic", *words, variables=credentials, timeout=TIMEOUT_SECONDS)
    except subprocess.TimeoutExpired:
        raise _silence() from None
    if done.returncode not in (0, 10):  # 10: nothing has been saved yet
        raise OpsError(f"restic: {done.stderr.strip()}", "check honeydue:database.backups")
    return list(json.loads(done.stdout or "[]"))


def _snapshot(entry: Mapping[str, Any]) -> ResticSnapshot:
    tags = [sanitize(tag) for tag in entry.get("tags") or ()]
    purposes = (tag.removeprefix(_PURPOSE) for tag in tags if tag.startswith(_PURPOSE))
    return ResticSnapshot(
        id=entry["short_id"],
        at=datetime.fromisoformat(entry["time"]),
        note=", ".join(tag for tag in tags if not tag.startswith(_PURPOSE)),
        purpose=next(purposes, "unknown"),
    )


def _must_answer(url: str) -> None:
    """restic would try again for minutes. Without credentials, a bucket answers 403."""
    try:
        is_down = httpx.head(url, timeout=OPTIONAL_SECONDS).is_server_error
    except httpx.HTTPError:
        is_down = True
    if is_down:
        raise _silence()


def _silence() -> UnreachableError:
    what = "the bucket of the database's backups does not answer"
    return UnreachableError(
        what, "look at its vendor's status page, and at honeydue:database.backups"
    )


def is_recent(cron_job: CronJob) -> bool:
    """True when the cluster says that the last backup has succeeded, or none was due yet."""
    last = filled(cron_job.status).lastSuccessfulTime or created(cron_job)
    return datetime.now(UTC) - last < BACKUP_LIMIT


def check(stack: Stack, resources: Iterable[Any]) -> tuple[str, list[Finding]]:
    """Returns the backups' line of `status`, and findings. It asks the bucket: whoever has
    taken over the cluster has its key, and may have deleted there."""
    jobs = [entry for entry in resources if "::database-backup" in entry["urn"]]
    if not jobs:
        return "", []
    since = datetime.fromisoformat(jobs[0]["created"])
    by_path = snapshots(stack)
    findings = []
    line = []
    for kind, action, limit in ((BACKUP, "backup", BACKUP_LIMIT), (TEST, "verify", TEST_LIMIT)):
        last = by_path[kind][0].at if by_path[kind] else None
        line.append(f"{action} {ago(last)}" if last else f"no {action} yet")
        if datetime.now(UTC) - (last or since) > limit:
            fix = f"ops database {action}"
            findings.append(Finding(f"the database's {action}", "late", "", line[-1], fix))
    return ", ".join(line), [*findings, *_losses(by_path, since)]


def _losses(by_path: Mapping[str, Sequence[ResticSnapshot]], since: datetime) -> Iterator[Finding]:
    """Report deleted backups and lost rows. `since`: when the backups were set up."""
    now = datetime.now(UTC)
    oldest = by_path[BACKUP][-1].at if by_path[BACKUP] else now
    if oldest - since > timedelta(days=2) and now - oldest < timedelta(days=12):
        cause = f"they are kept for 14 days, and the oldest is of {oldest:%d %b}: was one deleted?"
        fix = f"bring deleted files of the bucket back: {BOOK}#deleted-backups"
        yield Finding("the database's backups", "missing", "", cause, fix)
    if by_path[TEST] and (lost := by_path[TEST][0].note):
        fix = f"restore a backup: {BOOK}; if you deleted the rows: ops database verify"
        yield Finding("the database", "lost rows", lost, "the last test had them", fix)
