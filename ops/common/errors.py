"""Errors of Pulumi's backend."""

from __future__ import annotations

from honeydue.errors import OpsError

LOST_STATE = "python -m ops rebuild"


class MissingStackError(OpsError):
    def __init__(self, stack: str) -> None:
        super().__init__(
            f"there is no stack {stack} in this backend",
            "choose one of `pulumi stack ls` by --stack, or make one: python -m ops init; if its "
            f"state is lost: {LOST_STATE}",
        )


class LockedError(OpsError):
    """A run of Pulumi holds the stack's lock. `holders`: `anna@laptop (pid 123)`, where the backend
    says so."""

    def __init__(self, stack: str, holders: list[tuple[str, str]]) -> None:
        who = ", ".join(f"{holder} since {since}" for holder, since in holders)
        super().__init__(
            f"another run of Pulumi holds the stack {stack}{who and f': {who}'}",
            "wait until it ends; if it was killed: python -m ops repair",
        )
        self.holders = [holder for holder, _ in holders]
