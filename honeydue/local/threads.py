"""Overlaps independent requests, each of which may cross the internet."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

Item = TypeVar("Item")
Result = TypeVar("Result")


def map_concurrently(function: Callable[[Item], Result], items: Iterable[Item]) -> list[Result]:
    """Like `map`, with up to eight calls at a time. Raises the error of the first failed item."""
    with ThreadPoolExecutor(8) as pool:
        return list(pool.map(function, items))
