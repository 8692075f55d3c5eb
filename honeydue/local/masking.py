"""Hides secrets in the output of pods and builds."""

import json
import re
from collections.abc import Callable, Iterable
from typing import Final
from urllib.parse import quote, quote_plus

Mask = Callable[[str], str]
_LONG_WORD: Final = re.compile(r"[\w+/-]{16,}")
_CREDENTIALS: Final = re.compile(r"(?<=://)([^\s/:@]*):[^\s/@]+(?=@)")
_GO_ESCAPES: Final = str.maketrans({"&": r"\u0026", "<": r"\u003c", ">": r"\u003e"})


def mask_of(secrets: Iterable[str], *, shortest: int = 6) -> Mask:
    """Return a function that masks these secrets, and the password in any URL.

    Each line of a secret counts on its own, because tools prefix lines. So does each long word,
    because a tool may print only a part, such as the token in an .npmrc file. Lines below the
    `shortest` length, such as a port or "true", are too common to mask.
    """
    text = "\n".join(secrets)
    lines = [line.strip() for line in text.splitlines() if not line.startswith("-----")]
    words = _LONG_WORD.findall(text.replace("://", " "))  # A masked `//` would hide the URL.
    parts = {line for line in lines if len(line) >= shortest}.union(words)
    forms = {form for part in parts for form in _encodings(part)}
    known = re.compile("|".join(map(re.escape, sorted(forms, key=len, reverse=True))))

    def mask(output: str) -> str:
        if parts:
            output = known.sub("[secret]", output)
        return _CREDENTIALS.sub(r"\1:[secret]", output)

    return mask


def _encodings(value: str) -> set[str]:
    """Return the value in its plain, JSON-escaped and URL-encoded forms."""
    in_json = json.dumps(value, ensure_ascii=False)[1:-1]
    return {
        value,
        in_json,
        in_json.translate(_GO_ESCAPES),
        json.dumps(value)[1:-1],
        quote(value),
        quote(value, safe=""),
        quote_plus(value),
    }
