"""Compares Git commits, which the operator may abbreviate to any length from seven digits."""

from collections.abc import Collection, Iterable
from typing import Final

_SHORTEST: Final = 7


def is_same(first: str, other: str) -> bool:
    """Return True if one hash is a prefix of the other, and has at least seven digits."""
    short, long = sorted((first, other), key=len)
    return len(short) >= _SHORTEST and long.startswith(short)


def is_among(commit: str, others: Iterable[str]) -> bool:
    """Return True if one of `others` is the same commit, whichever of the two is abbreviated."""
    return any(is_same(commit, other) for other in others)


def exclude_commits(commits: Iterable[str], others: Collection[str]) -> set[str]:
    """Return the commits that are not among `others`, without comparing each with every other."""
    remaining, excluded = set(commits), set(others)
    lengths = {len(commit) for commit in remaining | excluded if len(commit) >= _SHORTEST}
    for length in lengths:  # Either hash may be an abbreviation of the other.
        remaining -= {other[:length] for other in excluded}
        remaining -= {commit for commit in remaining if commit[:length] in excluded}
    return remaining
