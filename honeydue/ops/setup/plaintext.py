"""Decides whether an imported value may be committed in plaintext. A doubtful one is a secret."""

import re
from collections.abc import Collection, Mapping
from typing import Final

from honeydue.config.loading.plaintext import (
    HARMLESS_WORD,
    PUBLIC,
    REFERENCE,
    SECRET_NAME,
    is_secret,
)
from honeydue.config.models.variables import references

COMMENT: Final = r"\s#.*"
_SHORTEST_SECRET: Final = 4
"""A shorter value, such as that of TOKEN_EXPIRY_DAYS, is a part of other values by chance."""
_CREDENTIALS: Final = (
    r":[^/\s]+@|://[^/\s]+@|^\w+:[A-Za-z]\w*$|(?:^|\s)-[aup] [A-Za-z]|\"\w+\" \""
    r"|\s-p[A-Za-z]|\$\w+\$|(?i:bearer|basic) \S"
    rf"|{SECRET_NAME}(?![\w.-]*(?i:file|path))[\w.-]*[\"']?\s*[:=> ]\s*[\"']?(?!-\w|-- )[^\s\"']"
)
"""Matches the syntax around a credential, to catch passwords made of ordinary words."""


def is_harmless(text: str) -> bool:
    """Return True if nothing in the text looks like a secret, so it can be committed to git."""
    text = re.sub(rf"[\w.-]*[:= ][\"']?(?:{REFERENCE})@?|{REFERENCE}", " ", text)
    words = re.findall(r"[^\W_]+", text)
    return all(re.fullmatch(HARMLESS_WORD, word) for word in words) and not re.search(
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
    if is_secret(name, text) or references(text):  # Validation would refuse it as a variable.
        return False
    is_path = re.search("(PATH|FILE|DIR)$", name) and text.startswith("/")
    if is_variable or is_path or name.startswith(PUBLIC) or text in ("true", "false"):
        return not re.search(_CREDENTIALS, text)
    return is_harmless(text) and not re.search(SECRET_NAME, name)
