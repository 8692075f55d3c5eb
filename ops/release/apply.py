"""The steps that `deploy` and `rollback` share. The program does the release itself."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from enum import IntEnum
from typing import Final

from pulumi.automation.events import EngineEvent

from honeydue.clients.log_lines import sanitize
from honeydue.config import mode
from honeydue.errors import OpsError
from honeydue.release.history import History, Record
from ops.cluster import traffic
from ops.cluster.lock import acquire_lock, break_cluster_lock, break_pulumi_lock
from ops.pulumi.engine import variables
from ops.pulumi.failures import without_marks
from ops.pulumi.stack import Stack
from ops.terminal import Clock, say, waiting
from ops.vendors.inventory import VENDORS
from ops.vendors.state import pending_types

_HETZNER: Final = "**hcloud:index/**"


class Outcome(IntEnum):
    """The exit code."""

    DONE = 0
    UNCHANGED = 1
    ROLLED_BACK = 3
    FAILED = 4  # and production may be broken
    STILL_FAILING = 5  # done, but users get an error that they got before


def require_no_running_command(stack: Stack, *, break_lock: bool) -> None:
    """Raise OpsError while another command runs. Remove the locks of one that was killed."""
    stack.connect()
    break_cluster_lock(stack, force=break_lock)
    if break_lock or stack.releases().is_unfinished or pending_types(stack.backend.state()):
        break_pulumi_lock(stack, force=break_lock)
        stack.forget()  # It may have waited for a run.


def decline(*, dry_run: bool) -> Outcome:
    say("Nothing was changed.")
    return Outcome.DONE if dry_run else Outcome.UNCHANGED


@contextmanager
def locked(stack: Stack, title: str, seen: History) -> Iterator[None]:
    """Hold the lock. `seen`: the history to which the operator has agreed."""
    with acquire_lock(stack, title):
        stack.forget()
        if stack.releases() != seen:
            raise OpsError("somebody else has changed production meanwhile", "run the same again")
        pending = pending_types(stack.backend.state())
        if pending and not any(type_.startswith(VENDORS) for type_ in pending):
            # The plugin takes over what they have left.
            stack.backend.replace_state(stack.backend.export())
        try:
            yield
        except KeyboardInterrupt:
            say(stack.addressed("Stopped half way. Run the same again, or: ops rollback"))
            raise


def run_up(stack: Stack, title: str, clock: Clock, exclude: Sequence[str] = ()) -> None:
    """Run `pulumi up`, and print the program's progress and its new warnings."""
    shown = {*stack.engine.warnings}

    def show(event: EngineEvent) -> None:
        if line := _progress_in(event):
            clock.say_once(line)
            describe(line)
        elif (warning := _warning_in(event)) and warning not in shown:
            clock.say_once(sanitize(warning), "yellow")

    with waiting("Pulumi compares the settings with its state") as describe:
        stack.engine.up(message=title, exclude=exclude, on_event=show, quiet=True)


def _progress_in(event: EngineEvent) -> str:
    """Return the line with which this event says what the program is doing, or ""."""
    step = event.resource_pre_event.metadata if event.resource_pre_event else None
    if step and "Command::release" in step.urn and step.op.value.startswith("create"):
        return "" if mode.is_rollback() else "the images are built, unless the registry has them"
    diagnostic = event.diagnostic_event
    if diagnostic and diagnostic.severity == "info" and diagnostic.ephemeral and not diagnostic.urn:
        return sanitize(without_marks(diagnostic.message))
    return ""


def _warning_in(event: EngineEvent) -> str:
    diagnostic = event.diagnostic_event
    if not diagnostic or diagnostic.severity != "warning" or "DANGER" in diagnostic.message:
        return ""
    return without_marks(diagnostic.message)


def apply_record(stack: Stack, record: Record, clock: Clock, *, code_only: bool = False) -> None:
    """Run the program with the settings of a record. A lost server must not stop that."""
    options = {mode.ROLLBACK: str(record.number), mode.CODE_ONLY: str(code_only)}
    with stack.draft(empty=True) as draft, variables(**options):
        run_up(draft, f"roll back to {record}", clock, exclude=[_HETZNER])


def conclude(stack: Stack, clock: Clock, outcome: Outcome) -> Outcome:
    """Print what runs now, and what users have noticed."""
    history = stack.releases()
    if history.unverified:
        line = f"Production runs {history.unverified.release.commit or 'it'}, without a record."
    else:
        line = f"Production runs {history.records[0]}"
        line += "." if outcome == Outcome.DONE else " again."
    with suppress(OpsError):
        if requests := traffic.requests(stack.connect(), clock.began):
            failed = sum(request.failed for request in requests)
            line += f" Meanwhile {failed} of {len(requests)} requests got a server error."
    if history.failing_urls:
        line += stack.addressed(f" {history.failing_urls[0]} does not work. Next: ops status")
        outcome = Outcome.STILL_FAILING if outcome == Outcome.DONE else Outcome.FAILED
    say(f"\n{line}", "green" if outcome == Outcome.DONE else "yellow")
    return outcome
