"""The result of a health rule."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

ANYTHING: Final = "*"


class Problem(NamedTuple):
    """A violated health rule. Its text never contains a secret or a log line.

    `urgent` means that users are affected now. `change` has the settings that the fix sets before
    it deploys the stack file, by path. If a measurement has failed, `hides` is the subject whose
    problems may have gone unseen, or ANYTHING.
    """

    about: str
    symptom: str
    cause: str
    fix: str
    urgent: bool = False
    change: Mapping[str, str] | None = None
    hides: str = ""
