"""Reads the recipes of the manual, so that a test can run them."""

import re
from textwrap import dedent

from rehearsal.home import REPOSITORY


def block(page: str, heading: str) -> str:
    """Return the first shell block under this heading."""
    section = (REPOSITORY / "docs" / page).read_text().split(f"## {heading}\n")[1]
    return dedent(re.findall(r"(?s)```sh\n(.*?) *```", section.partition("\n## ")[0])[0])
