"""Keeps a deploy from restarting a singleton across the full hour.

A scheduler such as Asynq's silently skips the tasks that are due while it is stopped, and most are
due at the full hour.
"""

import os
import time
from typing import Final

from honeydue.config.overrides import REHEARSAL_MINUTE

_HOUR: Final = 3600
_SECONDS_BEFORE: Final = 60
_SECONDS_AFTER: Final = 5
"""The time that the scheduler gets to queue its tasks. Its node's clock may also be behind ours."""


def seconds_to_wait() -> float:
    """Return how long a singleton must keep running before it is stopped. That is usually 0."""
    minute = os.environ.get(REHEARSAL_MINUTE)
    now = float(minute) * 60 if minute else time.time()
    until_just_after = (_SECONDS_AFTER - now) % _HOUR
    return until_just_after if until_just_after <= _SECONDS_BEFORE + _SECONDS_AFTER else 0
