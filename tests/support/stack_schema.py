"""Validates stack files against the committed JSON Schema."""

from __future__ import annotations

import json
from typing import Final

from jsonschema import Draft7Validator

from scripts.reference.__main__ import DIRECTORY

SCHEMA: Final = json.loads((DIRECTORY / "stack.schema.json").read_text())


def errors(file: object) -> list[str]:
    return [
        f"{error.json_path}: {error.message}" for error in Draft7Validator(SCHEMA).iter_errors(file)
    ]
