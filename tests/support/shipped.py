"""Copies of the files that the operator edits, as they are shipped."""

from __future__ import annotations

from pathlib import Path
from typing import Final

STACKS: Final = Path(__file__).with_name("stacks")
PRODUCTION: Final = STACKS / "Pulumi.prod.yaml"
REHEARSAL: Final = STACKS / "Pulumi.rehearsal.yaml"
EXTRAS: Final = STACKS / "extras.py"
"""examples/extras/__main__.py"""
