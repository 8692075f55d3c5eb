"""Writes recorded screens into the code blocks that a page has marked for them.

    <!-- screen: deploy from="runs revision" to="verified" -->
    ```console
    (replaced)
    ```

`from` and `to` are optional regular expressions, for the first and the last line to show.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from textwrap import indent
from typing import Final

MARKED_BLOCK: Final = re.compile(
    r"""
    (?P<opening>
        ^(?P<margin>\ *) <!--\ screen:\ (?P<name>[\w-]+)
        (?:\ from="(?P<first>[^"]*)")?
        (?:\ to="(?P<last>[^"]*)")?
        \ -->\n+
        (?P=margin) ```\w*\n
    )
    (?P<body> (?:.*\n)*? )
    (?P<closing> (?P=margin) ```$ )
    """,
    re.VERBOSE | re.MULTILINE,
)
_OMISSION: Final = "…"


def fill_page(page: str, screens: Mapping[str, str]) -> str:
    """Return the page with these screens in its marked blocks.

    Raises LookupError if a block asks for a screen or a line that does not exist.
    """

    def fill_block(block: re.Match[str]) -> str:
        shown = select_lines(screens[block["name"]], block["first"], block["last"])
        return f"{block['opening']}{indent(shown, block['margin'])}\n{block['closing']}"

    return MARKED_BLOCK.sub(fill_block, page)


def select_lines(screen: str, first: str | None, last: str | None) -> str:
    """Return the command, and the output from the line that matches `first` to that for `last`."""
    lines = screen.splitlines()
    command = [lines.pop(0)] if screen.startswith("$ ") else []
    start = _find_line(lines, first, 0) if first else 0
    end = _find_line(lines, last, start) + 1 if last else len(lines)
    shown = lines[start:end]
    if start > 0:
        shown.insert(0, _OMISSION)
    if end < len(lines):
        shown.append(_OMISSION)
    return "\n".join([*command, *shown])


def _find_line(lines: Sequence[str], pattern: str, start: int) -> int:
    for number in range(start, len(lines)):
        if re.search(pattern, lines[number]):
            return number
    raise LookupError(f"no line of the screen matches {pattern!r}")
