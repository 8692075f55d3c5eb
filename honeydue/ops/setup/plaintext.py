"""Decides whether an imported value may be committed in plaintext. A doubtful one is a secret."""

import re
from collections.abc import Collection, Mapping
from typing import Final

from honeydue.config.loading.plaintext import (
    HARMLESS_WORD,
    HINTS_AT_A_SECRET,
    REFERENCE,
    is_secret,
)
from honeydue.config.models.variables import references

NEXT_PUBLIC: Final = "NEXT_PUBLIC_"
"""Next.js writes these variables into its pages when it is built."""
COMMENT: Final = r"\s#.*"
_SHORTEST_SECRET: Final = 4
"""A shorter value, such as that of TOKEN_EXPIRY_DAYS, is a part of other values by chance."""
_CREDENTIALS: Final = (
    r":[^/\s]+@|://[^/\s]+@|^\w+:[A-Za-z]\w*$|(?:^|\s)-[aup] [A-Za-z]|\"\w+\" \""
    r"|\s-p[A-Za-z]|\$\w+\$|(?i:bearer|basic) \S"
    rf"|{HINTS_AT_A_SECRET}(?![\w.-]*(?i:file|path))"
    r"[\w.-]*[\"']?\s*[:=> ]\s*[\"']?(?!-\w|-- )[^\s\"']"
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
    never plain if it may have a comment, or if it contains a recognized secret among `values`.
    One that is only doubtful does not spread, because it may be a domain that many values have.
    """
    bare = {name: re.sub(COMMENT, "", text).strip(" \t\"'") for name, text in values.items()}
    plain = {
        name
        for name, text in bare.items()
        if name not in secrets and _is_plain(name, text, is_variable=name in variables)
    }
    hidden = [
        text
        for name, text in bare.items()
        if (name in secrets or is_secret(name, text)) and len(text) >= _SHORTEST_SECRET
    ]
    return {
        name
        for name in plain
        if "#" not in values[name] and not any(secret in values[name] for secret in hidden)
    }


def _is_plain(name: str, text: str, *, is_variable: bool) -> bool:
    """Return True if this value, judged by itself, may be committed in plaintext.

    The test is looser for a path, and for a name that the stack file already has as a variable
    (`is_variable`).
    """
    if is_secret(name, text) or references(text):  # Validation would refuse it as a variable.
        return False
    is_path = re.search("(PATH|FILE|DIR)$", name) and text.startswith("/")
    if is_variable or is_path or name.startswith(NEXT_PUBLIC) or text in ("true", "false", ""):
        return not re.search(_CREDENTIALS, text)
    # As a secret, the domain would be masked in every line of the logs that has it.
    is_domain = re.search("(DOMAIN|HOST)$", name) and re.fullmatch(r"[a-z0-9.-]+\.[a-z]+", text)
    return is_harmless(text) and bool(is_domain or not re.search(HINTS_AT_A_SECRET, name))
