"""Copies the plain data that the fakes store."""

from __future__ import annotations

import pickle
from typing import TypeVar

Data = TypeVar("Data")


def copied(data: Data) -> Data:
    """Return a deep copy. For JSON and YAML, this is several times as fast as `copy.deepcopy`."""
    copy: Data = pickle.loads(pickle.dumps(data))
    return copy
