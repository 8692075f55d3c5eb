"""Decides whether an imported value may be committed in plaintext. A doubtful one is a secret."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from typing import Final

PUBLIC: Final = "NEXT_PUBLIC_"
"""Next.js writes these variables into its pages when it is built."""
COMMENT: Final = r"\s#.*"
_SHORTEST_SECRET: Final = 4
"""A shorter value, such as that of TOKEN_EXPIRY_DAYS, is a part of other values by chance."""
_SECRET_NAME: Final = (
    r"(?i:pass|pwd|pw\b|pin\b|secret|token|key|credential|auth(?!or\b)|dsn|salt|pepper|hook"
    r"|private|licen[sc]e|login$|verify$|signature)"
)
_HARMLESS_WORD: Final = (
    r"[A-Za-z][a-z]{0,19}(?:[A-Z][a-z]{2,15}|URL|ID)*|[A-Z]{1,16}|[A-Za-z]{1,5}\d{1,3}"
    r"|\d{1,8}(?:[a-z]{0,2}|[KMG]i?B?)|[a-z]\d[a-z]"
)
"""Matches a natural-language word or a small number, but not a generated secret."""
_CREDENTIALS: Final = (
    r":[^/\s]+@|://[^/\s]+@|^\w+:[A-Za-z]\w*$|(?:^|\s)-[aup] [A-Za-z]|\"\w+\" \""
    r"|\s-p[A-Za-z]|\$\w+\$|(?i:bearer|basic) \S"
    rf"|{_SECRET_NAME}(?![\w.-]*(?i:file|path))[\w.-]*[\"']?\s*[:=> ]\s*[\"']?(?!-\w|-- )[^\s\"']"
)
"""Matches the syntax around a credential, to catch passwords made of ordinary words."""
_REFERENCE: Final = r"\$\(\w+\)|\$\{?[A-Z_]\w*\}?|%\{\w+\}"


def is_harmless(text: str) -> bool:
    """Return True if nothing in the text looks like a secret, so it can be committed to git."""
    text = re.sub(rf"[\w.-]*[:= ][\"']?(?:{_REFERENCE})@?|{_REFERENCE}", " ", text)
    words = re.findall(r"[^\W_]+", text)
    return all(re.fullmatch(_HARMLESS_WORD, word) for word in words) and not re.search(
        _CREDENTIALS, text
    )


def plain_names(
    values: Mapping[str, str], *, variables: Collection[str], secrets: Collection[str]
) -> set[str]:
    """Return the names whose values are safe to commit in plaintext.

    `variables` and `secrets` are the names that the stack file already has as such. A value is
    never plain if it may have a comment, or if it contains one of the secrets among `values`.
    """
    bare = {name: re.sub(COMMENT, "", text).strip(" \t\"'") for name, text in values.items()}
    plain = {
        name
        for name, text in bare.items()
        if name not in secrets and _is_plain(name, text, is_variable=name in variables)
    }
    hidden = [bare[name] for name in bare.keys() - plain if len(bare[name]) >= _SHORTEST_SECRET]
    return {
        name
        for name in plain
        if "#" not in values[name] and not any(secret in values[name] for secret in hidden)
    }


def _is_plain(name: str, text: str, *, is_variable: bool) -> bool:
    is_path = re.search("(PATH|FILE|DIR)$", name) and text.startswith("/")
    if is_variable or is_path or name.startswith(PUBLIC) or text in ("true", "false"):
        return not re.search(_CREDENTIALS, text)
    return is_harmless(text) and not re.search(_SECRET_NAME, name)
