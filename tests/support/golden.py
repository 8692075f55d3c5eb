"""Golden files, which record the program's output and are reviewed like code."""

from __future__ import annotations

import os
from pathlib import Path


def agrees(path: Path, text: str) -> None:
    """Compare with the golden file. `GOLDEN=write` regenerates it; review the diff."""
    if os.environ.get("GOLDEN") == "write":
        path.write_text(text)
    assert text == path.read_text(), f"differs from {path}; if meant, record it: GOLDEN=write"
