"""Options for a single Pulumi update, such as skipping the database backup.

They are environment variables because `pulumi up` cannot pass flags to the program.
"""

from __future__ import annotations

import os
from typing import Final

COMMAND: Final = "HONEYDUE_COMMAND"
"""The action that is recorded in the revision, such as `repair` or `rebuild`."""
ROLLBACK: Final = "HONEYDUE_ROLLBACK"
"""The revision to roll back to. The program then queries no vendor API and builds nothing."""
CODE_ONLY: Final = "HONEYDUE_CODE_ONLY"
"""Roll back only the images, and keep the current settings."""
DANGERS_SHOWN: Final = "HONEYDUE_DANGERS_SHOWN"
"""Set by `ops` when it prints the DANGER lines itself, so that the program does not repeat them."""
NO_BACKUP: Final = "HONEYDUE_NO_BACKUP"
"""Skip the database backup that precedes a release."""
NO_MIGRATION: Final = "HONEYDUE_NO_MIGRATION"
"""Skip every `preDeploy`, for example because the database is newer than the images."""
NO_VERIFY: Final = "HONEYDUE_NO_VERIFY"
"""Skip the canary and the observation of new pods. The smoke test still runs."""
IGNORE_LOCK: Final = "HONEYDUE_IGNORE_LOCK"
"""Ignore the lock that an `ops` command holds. Use it only if that command was killed."""


def is_set(option: str) -> bool:
    return os.environ.get(option, "").lower() not in ("", "0", "false", "no")


def is_rollback() -> bool:
    return is_set(ROLLBACK)


def is_rebuild() -> bool:
    return os.environ.get(COMMAND) == "rebuild"
