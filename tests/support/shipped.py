"""Copies of the stack files as they are shipped. The real ones are the operator's to edit."""

from __future__ import annotations

from pathlib import Path
from typing import Final

STACKS: Final = Path(__file__).with_name("stacks")
PRODUCTION: Final = STACKS / "Pulumi.prod.yaml"
REHEARSAL: Final = STACKS / "Pulumi.rehearsal.yaml"
