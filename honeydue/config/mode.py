"""Options of a single run. They are environment variables, because `pulumi up` passes no flag."""

from __future__ import annotations

import os
from typing import Final

COMMAND: Final = "HONEYDUE_COMMAND"
"""The action of the revision, such as `repair` or `rebuild`. `ops` sets it."""
ROLLBACK: Final = "HONEYDUE_ROLLBACK"
"""A revision number, set by `ops`. The program then queries no vendor and builds nothing."""
CODE_ONLY: Final = "HONEYDUE_CODE_ONLY"
"""The rollback takes only that revision's images."""
NO_BACKUP: Final = "HONEYDUE_NO_BACKUP"
NO_MIGRATION: Final = "HONEYDUE_NO_MIGRATION"
"""Skip every `preDeploy`, for example because the database is newer than the images."""
NO_VERIFY: Final = "HONEYDUE_NO_VERIFY"
"""Skip the canary and the observation. The smoke test still runs."""
IGNORE_LOCK: Final = "HONEYDUE_IGNORE_LOCK"


def is_set(option: str) -> bool:
    return os.environ.get(option, "").lower() not in ("", "0", "false", "no")


def is_rollback() -> bool:
    return is_set(ROLLBACK)


def is_rebuild() -> bool:
    return os.environ.get(COMMAND) == "rebuild"
