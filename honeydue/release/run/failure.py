"""Records a failed step in the history, and tells the operator how to continue."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress

from honeydue import suggest
from honeydue.application import rollout
from honeydue.errors import OpsError, UnreachableError
from honeydue.release.planning.next_steps import Situation, next_steps, render_tracks
from honeydue.release.run.recorder import Recorder
from honeydue.release.run.rollouts import Rollouts
from honeydue.release.run.run import Run


@contextmanager
def recording_failure(
    run: Run, revision: Recorder, rollouts: Rollouts | None = None
) -> Iterator[None]:
    """Mark the revision `failed` after an error. Add pod logs and the next steps to an OpsError."""
    try:
        yield
    except OpsError as error:
        _record(revision, rollouts, error)
        what = error.what
        if rollouts and run.plan.target and revision.phase == "rollout":
            what = "\n  ".join([what, *rollouts.describe_restore()])
        if rollouts and (file := rollouts.verification.save_evidence(what)):
            what += f"\n  logs and events: {file}"
        fix = "" if isinstance(error, UnreachableError) else error.fix  # The next step is a retry.
        if not run.is_from_ops:  # `ops` may roll back first.
            plan, settings = run.plan, run.plan.settings
            drifts = rollouts.drift.remaining if rollouts else plan.drifts
            now = Situation(
                settings.stack, revision.history, (), drifts, settings.config, plan.origin
            )
            fix = render_tracks(next_steps(now), fix) or suggest.ops("status")
        raise OpsError(what, fix) from None
    except Exception as bug:  # Its message may contain a secret.
        _record(revision, rollouts, OpsError(f"a step has raised {type(bug).__name__}"))
        raise


def _record(revision: Recorder, rollouts: Rollouts | None, error: OpsError) -> None:
    if rollouts:
        revision.note_live(rollout.live_revisions(rollouts.finished).values())
        revision.note_rollouts(rollouts.complete, rollouts.under_way)
    with suppress(Exception):  # Pulumi may be stopping. The revision then stays `pending`.
        revision.record_failure(error)
