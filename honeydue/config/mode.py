"""Options of a single run. They are environment variables, because `pulumi up` passes no flag."""

from __future__ import annotations

import os
from typing import Final

ROLLBACK: Final = "HONEYDUE_ROLLBACK"
"""The number of a record. `ops` sets it. The program then asks no vendor and builds nothing."""
CODE_ONLY: Final = "HONEYDUE_CODE_ONLY"
"""The rollback takes only that record's images."""
NO_BACKUP: Final = "HONEYDUE_NO_BACKUP"
NO_MIGRATION: Final = "HONEYDUE_NO_MIGRATION"
"""The database is newer than this release's images, so their `preDeploy` is never run."""
IGNORE_LOCK: Final = "HONEYDUE_IGNORE_LOCK"


def is_set(option: str) -> bool:
    return os.environ.get(option, "").lower() not in ("", "0", "false", "no")


def is_rollback() -> bool:
    return is_set(ROLLBACK)
