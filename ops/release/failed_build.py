"""Records a failed build. The program cannot, because Pulumi stops it after a provider's error."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

from honeydue.errors import Cause, OpsError
from honeydue.images.tools import BuildFailure
from honeydue.release.history import recording, store
from honeydue.release.history.revision import Phase, timestamp
from ops.pulumi.failures import FailedBuildError
from ops.pulumi.stack import Stack

_RECORDS: Final[dict[BuildFailure, tuple[Phase, Cause]]] = {
    BuildFailure.TOOL: ("build", "unknown"),
    BuildFailure.STEP: ("build", "release"),
    BuildFailure.SCANNER: ("scan", "platform"),
    BuildFailure.VULNERABILITY: ("scan", "release"),
}


@contextmanager
def recording_a_failed_build(stack: Stack, number: int) -> Iterator[None]:
    """If the block's update fails in a build, write that into the revision with this number."""
    try:
        yield
    except FailedBuildError as error:
        with suppress(OpsError):  # The revision then stays `pending`.
            _record(stack, number, error)
        raise


def _record(stack: Stack, number: int, error: FailedBuildError) -> None:
    history, state = stack.history(), stack.backend.export()
    if history.next_number != number + 1 or state.pending_operations:  # An import would drop them.
        return
    phase, cause = _RECORDS[error.failure]
    reason = error.what.partition("\n")[0]
    history = recording.failed(history, reason, cause, phase=phase, ended=timestamp())
    store.rewrite(state["resources"], history.revisions[-1])
    stack.backend.replace_state(state)
