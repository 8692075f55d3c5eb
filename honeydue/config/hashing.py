"""Names that change when, and only when, the content does (docs/decisions.md)."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Mapping
from typing import Final

DIGITS: Final = 10  # 40 bits: among a few hundred configurations two meet in one of 10⁷ stacks


def content_hash(data: Mapping[str, str]) -> str:
    """Ten hex digits of the SHA-256 over the canonical JSON of `data`, whatever its keys' order."""
    return hashlib.sha256(canonical(data)).hexdigest()[:DIGITS]


def canonical(data: Mapping[str, str]) -> bytes:
    return json.dumps(
        dict(data), sort_keys=True, separators=(",", ":"), ensure_ascii=False
    ).encode()
