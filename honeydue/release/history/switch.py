"""An unfinished `ops database switch`. The history has it until a run has ended it.

Meanwhile, no other run may start a service: the code that belongs to the data is not the deployed
one, and Redis may still refer to the old data.
"""

import operator
from enum import IntEnum

from pydantic import Field

from honeydue import suggest
from honeydue.clients.kubernetes.log_lines import sanitize
from honeydue.release.history.release import Stored
from honeydue.release.history.revision import timestamp


class Progress(IntEnum):
    """How far a switch has certainly come. It may have been killed just after its next step."""

    BEGUN = 1
    WAITING_FOR_THE_VENDOR = 2
    DATA_REPLACED = 3
    READY_TO_START = 4


class Switch(Stored):
    """The arguments of `ops database switch`, and what a rerun needs to resume it."""

    restored: str
    """The database that gets the live one's name. Empty for a restore at the vendor."""
    revision: int
    code_only: bool = False
    keep_redis: bool = False
    allow_danger: bool = False

    time: str = Field(default_factory=timestamp)
    """When it began, or the one that it has superseded."""
    progress: Progress = Progress.BEGUN
    restored_oid: int = 0
    """PostgreSQL's ID of the restored database. It shows whether the rename has happened."""
    kept_as: str = ""
    """The old database's new name. Empty if there is none to keep."""
    follows_another: bool = False
    """True if it has superseded an unfinished switch that may have replaced the data."""
    follows_the_vendor: bool = Field(default=False, exclude_if=operator.not_)
    """True if it has superseded a restore at the vendor, which may have rewound the old IDs."""
    skips: dict[str, int] = Field(default_factory=dict, exclude_if=operator.not_)
    """The target of each sequence whose old value is unknown, so that a rerun skips no further."""
    awaits_a_deploy: bool = False
    """True after `--force-end`. A deploy may then end it, and continues from `revision`."""

    @property
    def command(self) -> str:
        """The `ops database switch` command that resumes this switch."""
        return suggest.ops(
            "database switch",
            sanitize(self.restored),
            to=str(self.revision),
            code_only=self.code_only,
            keep_redis=self.keep_redis,
            allow_danger=self.allow_danger,
        )

    @property
    def has_replaced_data(self) -> bool:
        """True if this switch has replaced the data, or one that it has superseded may have."""
        return self.follows_another or self.progress >= Progress.DATA_REPLACED
