"""Finds the values in a stack file that the application's pods and builds get."""

import re
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from honeydue.config.models import validators

MISSING: Final = validators.MISSING
_GIVEN_TO_PODS: Final = (
    r"honeydue:(environment|services\..*\b("
    r"environment|args|text|entrypoint|command|preDeploy(?=\[)|address|value))\b"
)


class Entry(NamedTuple):
    """A value and its place: the config path, and the key or index in its section."""

    path: str
    section: Any
    key: str | int

    @property
    def value(self) -> object:
        return self.section[self.key]


def given_to_pods(section: Any, prefix: str = "") -> Iterator[Entry]:
    """Yield every container variable, argument and mounted text in a stack's config."""
    keys = section if isinstance(section, dict) else range(len(section))
    for key in keys:
        path = f"{prefix}[{key}]" if isinstance(key, int) else f"{prefix}.{key}".lstrip(".")
        if isinstance(section[key], dict | list):
            yield from given_to_pods(section[key], path)
        elif re.match(_GIVEN_TO_PODS, path):
            yield Entry(path, section, key)
