"""A `deploy` or `rollback` that was killed or stopped half way. Its lock says which one it was."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta
from typing import Any, Final

from ops.cluster.drift import Drift
from ops.lock import Operation
from ops.pulumi.history import ERRORS, ROLL_BACK, UNDO, PastRelease
from ops.pulumi.state import pending_types

_COMMAND: Final = re.compile(
    r"(?P<name>deploy|rollback)(?: (?P<commit>[0-9a-f]{7,40}|inherited))?"
    r"(?: --service (?P<service>[a-z][a-z0-9-]*))?(?: --no-rollback)?(?: --canary)?"
    r"(?: --no-backup)?"
)
_CLOCKS: Final = timedelta(seconds=1)
"""The lock's time is the cluster's, and Pulumi's is that of the operator's machine."""


@dataclass(frozen=True)
class Command:
    """Its words come from the cluster, so only those that these commands take are accepted."""

    line: str  # deploy 237c6b8 --service web
    name: str
    commit: str | None
    service: str

    @staticmethod
    def of(operation: Operation | None) -> Command | None:
        words = _COMMAND.fullmatch(operation.title) if operation else None
        return words and Command(words[0], words["name"], words["commit"], words["service"] or "")

    def is_known_to_pulumi(self, recorded: Sequence[PastRelease], state: object) -> bool:
        """False when only the cluster names its commit. Anybody there may have written that."""
        texts = [json.dumps(state), *(update.message for update in recorded[:1])]
        return not self.commit or any(self.commit in text for text in texts)

    @property
    def rollback(self) -> str:
        return "rollback" + f" --service {self.service}" * bool(self.service)


def unfinished_release(
    operation: Operation | None,
    recorded: Sequence[PastRelease],
    state: Mapping[str, Any] | None,
    drifts: Sequence[Drift],
) -> Command | None:
    """None also when it has changed nothing, or when a later `pulumi up` has replaced its work."""
    command = Command.of(operation)
    if not command or not operation or not operation.killed:
        return None
    if not command.is_known_to_pulumi(recorded, state):
        return None
    since = [update for update in recorded if update.at >= operation.since - _CLOCKS]
    is_the_last = all(map(_is_a_release, since)) and (since or pending_types(state))
    return command if is_the_last or any(not drift.by_hand for drift in drifts) else None


def _is_a_release(update: PastRelease) -> bool:
    return update.by_ops and update.message.startswith(("deploy ", UNDO, ROLL_BACK))


def way_back_of(operation: Operation, history: Sequence[PastRelease]) -> PastRelease | None:
    """The release that was the last good one when this command began, or that it went back to."""
    noted = (past for past in history if past.at.isoformat() == operation.way_back)
    return next((past for past in noted if past.result != ERRORS), None)
