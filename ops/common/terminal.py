"""What the operator sees: one table, one way to print a duration, one question."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from typing import Final

from honeydue.errors import OpsError

_COLORS: Final = {"red": 31, "green": 32, "yellow": 33, "bold": 1, "dim": 2}
_CODES: Final = re.compile(r"\x1b\[[0-9;]*m")


def paint(text: str, color: str) -> str:
    """Colored on a terminal, plain elsewhere (https://no-color.org)."""
    if not sys.stdout.isatty() or "NO_COLOR" in os.environ:
        return text
    return f"\x1b[{_COLORS[color]}m{text}\x1b[0m"


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    return "\n".join(aligned([[paint(name, "bold") for name in head], *rows]))


def aligned(rows: Sequence[Sequence[str]]) -> list[str]:
    """A line for each row, its cells in columns."""
    widths = [max(len(plain(cell)) for cell in column) for column in zip(*rows, strict=True)]
    return [
        "  ".join(
            cell + " " * (width - len(plain(cell))) for cell, width in zip(row, widths, strict=True)
        ).rstrip()
        for row in rows
    ]


def plain(text: str) -> str:
    """Without colors."""
    return _CODES.sub("", text)


def duration(seconds: float) -> str:
    """`45 s`, `10 min`, `5 h`, `12 d`."""
    for size, unit in ((86400, "d"), (3600, "h"), (60, "min")):
        if seconds >= 2 * size:
            return f"{seconds / size:.0f} {unit}"
    return f"{max(seconds, 0):.0f} s"


def ago(then: datetime) -> str:
    return f"{duration((datetime.now(UTC) - then.astimezone(UTC)).total_seconds())} ago"


def confirmed(question: str, *, yes: bool) -> bool:
    """`yes`: the operator has said so on the command line."""
    if yes:
        return True
    if not sys.stdin.isatty():
        raise OpsError("there is no terminal to ask on", "add --yes to go on without a question")
    return input(f"\n{question} [y/N] ").strip().lower() in ("y", "yes")
