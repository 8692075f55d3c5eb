"""Wraps messages between words, because a terminal would fold them in the middle of one."""

import re
import textwrap
from typing import Final

_MARGIN: Final = re.compile(
    r"""
      \ * \S+ \ {2,}                # a label or a time, as in "  backup     will be taken first"
    | \ + (may\ remove|detail) \    # the labels that fill their column
    | \ * (DANGER|warning|error|cause):\ +
    | \ *
    """,
    re.VERBOSE,
)
"""The start of a line, under whose end its further rows are indented."""
_VERBATIM: Final = re.compile(
    r"""
      (^|\ \ ) \|\                                    # a quoted line of a log
    | \b (ops|pulumi|kubectl|git|make|uv|lsof) \ \S   # a command, as in "to undo it: ops rollback"
    """,
    re.VERBOSE,
)
_FIX: Final = re.compile(r"^ *fix: ", re.MULTILINE)


def wrap(message: str, width: int) -> str:
    """Return the message with each line wrapped at `width`, and indented under its label.

    A fix, a command and a long path stay on one line, so that they still work when pasted.
    """
    fix = _FIX.search(message)
    end = fix.start() if fix else len(message)
    lines = [_wrap_line(line, width) for line in message[:end].split("\n")]
    return "\n".join(lines) + message[end:]


def _wrap_line(line: str, width: int) -> str:
    margin = _MARGIN.match(line)
    assert margin, "the last alternative matches every line"
    start, text = margin[0], line[margin.end() :]
    if len(line) <= width or _VERBATIM.search(line):
        return line
    if len(start) + max(map(len, text.split()), default=width) > width:
        return line
    return textwrap.fill(
        text,
        width,
        initial_indent=start,
        subsequent_indent=" " * len(start),
        break_long_words=False,
        break_on_hyphens=False,
    )
