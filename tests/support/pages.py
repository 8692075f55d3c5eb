"""Reads the recipes of the manual, so that a test can run them."""

import re
from textwrap import dedent

from rehearsal.home import REPOSITORY


def blocks(page: str, heading: str) -> list[str]:
    """Return the shell blocks from this heading to the next of the second level."""
    section = (REPOSITORY / "docs" / page).read_text().split(f"## {heading}\n")[1]
    found = re.findall(r"(?s)```sh\n(.*?) *```", section.partition("\n## ")[0])
    return [dedent(text) for text in found]


def block(page: str, heading: str) -> str:
    """Return the first shell block under this heading."""
    return blocks(page, heading)[0]
