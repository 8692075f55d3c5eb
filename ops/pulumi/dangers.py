"""The operator's consent to what the program's summary calls dangerous."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from honeydue.errors import OpsError
from honeydue.release.plan import Plan
from honeydue.release.summary import summarize
from ops.pulumi.stack import Stack
from ops.terminal import say

ALLOW_DANGER: Final = "if you mean it, run the same with --allow-danger"


def dangers_of(stack: Stack) -> list[str]:
    """Return what is dangerous about a `pulumi up` with this settings file."""
    history = stack.releases()
    return summarize(Plan(history, stack.settings.checked())).dangers if history.current else []


def require_consent(dangers: Sequence[str], *, allowed: bool, fix: str = ALLOW_DANGER) -> None:
    """Print each danger, and raise OpsError unless the operator has allowed them."""
    for danger in dangers:
        say(f"DANGER: {danger}", "red")
    if dangers and not allowed:
        raise OpsError("nothing was changed: --yes does not cover the lines marked DANGER", fix)
