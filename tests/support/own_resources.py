"""The code of docs/advanced/extras.md, as the operator would paste it."""

from __future__ import annotations

import re
from textwrap import dedent

from rehearsal.home import REPOSITORY


def _blocks(language: str) -> list[str]:
    page = (REPOSITORY / "docs/advanced/extras.md").read_text()
    return [dedent(block) for block in re.findall(rf"(?s)```{language}\n(.*?) *```", page)]


SET_THE_VALUES, FIND_THE_ID = _blocks("sh")
MAIN, _IMPORT = _blocks("python")


def main_that_imports(record_id: str) -> str:
    """Return the page's `__main__.py`, with its expression that imports the MX record."""
    options = _IMPORT.strip().replace("RECORD_ID", record_id)
    return MAIN.replace("opts=production.options,", f"opts={options},", 1)
