"""Errors for the operator, of the program and of the commands. None is shown with a stack trace."""

from __future__ import annotations

from typing import Final

from pulumi import RunError

FIX: Final = "\n  fix: "
"""Separates a problem from its fix in an error message."""


class OpsError(RunError):
    """`what` is wrong and why, and the line that fixes it. Neither text may hold a secret."""

    def __init__(self, what: str, fix: str = "") -> None:
        super().__init__(what + FIX + fix if fix else what)
        self.what = what
        self.fix = fix

    @staticmethod
    def split(message: str) -> tuple[str, str]:
        """Recover `what` and `fix` from a message. Pulumi passes errors on only as text."""
        what, _, fix = message.partition(FIX)
        return what, fix


class UnreachableError(OpsError):
    """A vendor or the cluster gave no usable answer, however often it was asked."""


class RefusedError(OpsError):
    """A request is refused. `code` is a vendor's reason, such as `forbidden`, or HTTP's status."""

    def __init__(self, what: str, fix: str, code: str) -> None:
        super().__init__(what, fix)
        self.code = code


class NodeError(OpsError):
    """A node may not be changed now, or did not do what it should."""
