"""Fake command-line tools, for tests of shell scripts."""

from __future__ import annotations

import os
from pathlib import Path


def fake_tools(folder: Path, **scripts: str) -> str:
    """Write each script as an executable of that name, and return a PATH that prefers them."""
    tools = folder / "tools"
    tools.mkdir()
    for name, script in scripts.items():
        (tools / name).write_text(f"#!/bin/sh\n{script}\n")
        (tools / name).chmod(0o755)
    return f"{tools}{os.pathsep}{os.environ['PATH']}"
