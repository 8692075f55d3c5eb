"""Copies of the files that the operator edits, as they are shipped."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from rehearsal.home import REPOSITORY

STACKS: Final = Path(__file__).with_name("stacks")
PRODUCTION: Final = STACKS / "Pulumi.prod.yaml"
REHEARSAL: Final = STACKS / "Pulumi.rehearsal.yaml"
TEMPLATE: Final = REPOSITORY / "honeydue/template"
NEUTRAL: Final = TEMPLATE / "Pulumi.prod.yaml"
TRIAL: Final = REPOSITORY / "honeydue/ops/setup/Pulumi.trial.yaml"
