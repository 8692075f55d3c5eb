"""Errors that the Pulumi program and the `ops` CLI show without a stack trace."""

from __future__ import annotations

from typing import Final

from pulumi import RunError

FIX: Final = "\n  fix: "
"""Separates a problem from its fix in an error message."""


class OpsError(RunError):
    """An error with a description (`what`) and a remedy (`fix`). Neither may contain a secret."""

    def __init__(self, what: str, fix: str = "") -> None:
        super().__init__(what + FIX + fix if fix else what)
        self.what = what
        self.fix = fix

    @staticmethod
    def split(message: str) -> tuple[str, str]:
        """Split the text of an OpsError back into its description and its fix.

        This is needed because Pulumi passes the program's errors on only as text.
        """
        what, _, fix = message.partition(FIX)
        return what, fix


class UnreachableError(OpsError):
    """A vendor API or the cluster returned no usable response, even after retries."""


class RefusedError(OpsError):
    """An API rejected a request. `code` is its error code (`forbidden`) or the HTTP status."""

    def __init__(self, what: str, fix: str, code: str) -> None:
        super().__init__(what, fix)
        self.code = code


class NodeError(OpsError):
    """An operation on a node failed, or is currently unsafe."""
