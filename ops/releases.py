"""`ops releases`: the last releases."""

from __future__ import annotations

from honeydue.clients.durations import ago
from ops.command import Commands, StackOption
from ops.pulumi.history import releases
from ops.terminal import paint, table

_COLORS = {"succeeded": "green", "in-progress": "yellow"}
app = Commands()


@app.add
def show(stack: StackOption) -> None:
    """List the last 30 releases, and how each ended."""
    rows = [
        (
            release.commit or "-",
            f"{release.at:%Y-%m-%d %H:%M} UTC, {ago(release.at)}",
            paint(release.result, _COLORS.get(release.result, "red")),
            release.message,
        )
        for release in releases(stack, secrets=True)
    ]
    print(table(("Release", "When", "Result", "Message of this `pulumi up`"), rows))
