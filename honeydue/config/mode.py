"""A rollback needs the cluster and Pulumi's state, and nothing else.

`ops` sets a variable for such a run, and excludes the vendors' resources from it
(ops/release/exclusions.py). The program then asks no vendor, and waits for none of them.
"""

from __future__ import annotations

import os
from typing import Final

ROLLBACK: Final = "HONEYDUE_ROLLBACK"


def is_rollback() -> bool:
    return ROLLBACK in os.environ
