"""`ops releases`: the records of the last releases."""

from __future__ import annotations

from datetime import datetime

from honeydue.release.history import Record
from ops.command import Commands, StackOption
from ops.terminal import say, table

app = Commands(first=None)


@app.add
def show(stack: StackOption) -> None:
    """List the last 30 releases that have passed every check."""
    history = stack.releases()
    if history.records:
        say(
            table(("Release", "Time (UTC)", "Who", "Commit", "Changed"), map(_row, history.records))
        )
    else:
        say("No release is recorded yet. The next good `pulumi up` records one.")
    if history.is_unfinished:
        say("\nA later run has failed, was killed, or still runs.", "yellow")
    elif history.unverified:
        say(f"\nA later release runs without a record: {history.failing_urls[0]} failed.", "yellow")


def _row(record: Record) -> tuple[str, ...]:
    changed = ", ".join("commit" if name == "release" else name for name in record.changed) or "-"
    if record.rollback_to:
        part = "the images of " if record.code_only else ""
        changed = f"back to {part}{record.rollback_to}: {changed}"
    time = f"{datetime.fromisoformat(record.time):%Y-%m-%d %H:%M}"
    return str(record.number), time, record.who, record.release.commit or "-", changed
