"""Compares Git commits, which the operator may abbreviate to any length from seven digits."""

from collections.abc import Collection, Iterable
from typing import Final

_SHORTEST: Final = 7


def is_same(first: str, other: str) -> bool:
    short, long = sorted((first, other), key=len)
    return len(short) >= _SHORTEST and long.startswith(short)


def is_among(commit: str, others: Iterable[str]) -> bool:
    return any(is_same(commit, other) for other in others)


def without(commits: Iterable[str], others: Collection[str]) -> set[str]:
    """Return the commits that are not among `others`, without comparing each with every other."""
    left, whole = set(commits), set(others)
    lengths = {len(commit) for commit in left | whole if len(commit) >= _SHORTEST}
    beginnings = {other[:length] for other in whole for length in lengths}
    return {
        commit
        for commit in left - beginnings
        if not any(commit[:length] in whole for length in lengths)
    }
