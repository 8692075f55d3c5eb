"""Reads the samples of what each version has stored in Pulumi's state."""

import json
from typing import Any, Final

from rehearsal.home import REPOSITORY

SAMPLES: Final = REPOSITORY / "tests/support/stored"
VERSIONS: Final = sorted(file.stem for file in SAMPLES.glob("*.json"))

Stashes = dict[str, Any]


def stored_by(version: str) -> Stashes:
    return dict(json.loads((SAMPLES / f"{version}.json").read_text()))
