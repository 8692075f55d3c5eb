"""Hides secrets in the output of pods and builds."""

import json
import re
from collections import defaultdict
from collections.abc import Callable, Iterable
from typing import Final
from urllib.parse import quote, quote_plus

Mask = Callable[[str], str]
_LONG_WORD: Final = re.compile(r"[\w+/-]{16,}")
_CREDENTIALS: Final = re.compile(r"://([^\s/:@]*):[^\s/@]+(?=@)")
_GO_ESCAPES: Final = str.maketrans({"&": r"\u0026", "<": r"\u003c", ">": r"\u003e"})
_GROUPED_LETTERS: Final = 6
"""Secrets rarely share a longer beginning, and a regular expression cannot nest without limit."""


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
    forms: set[str] = set()
    for part in parts:
        forms.update(_list_encodings(part))
    known = re.compile(_build_alternatives(forms, _GROUPED_LETTERS))

    def mask(output: str) -> str:
        if parts:
            output = known.sub("[secret]", output)
        return _CREDENTIALS.sub(r"://\1:[secret]", output)

    return mask


def _build_alternatives(texts: Iterable[str], depth: int) -> str:
    """Return a regular expression that matches the longest of these texts at a position.

    The texts are grouped by their first `depth` letters, as in `a(?:b|c)` for `ab|ac`. Otherwise
    every position of a log would be compared with every secret.
    """
    if not depth:
        return "|".join(map(re.escape, sorted(texts, key=len, reverse=True)))
    endings: dict[str, list[str]] = defaultdict(list)
    for text in texts:
        endings[text[:1]].append(text[1:])
    choices = []
    for letter in sorted(endings, reverse=True):  # A text that ends here is the last choice.
        rest = _build_alternatives(endings[letter], depth - 1) if letter else ""
        choices.append(f"{re.escape(letter)}(?:{rest})")
    return "|".join(choices)


def _list_encodings(value: str) -> set[str]:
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
