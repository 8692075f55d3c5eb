"""`ops releases`: the last releases."""

from __future__ import annotations

from ops.command import Commands, Here
from ops.pulumi.history import releases
from ops.terminal import ago, paint, table

_COLORS = {"succeeded": "green", "in-progress": "yellow"}
app = Commands()


@app.add
def show(stack: Here) -> None:
    """List the last 30 releases, and how each ended."""
    rows = [
        (
            each.commit or "-",
            f"{each.at:%Y-%m-%d %H:%M} UTC, {ago(each.at)}",
            paint(each.result, _COLORS.get(each.result, "red")),
            each.message,
        )
        for each in releases(stack, secrets=True)
    ]
    print(table(("Release", "When", "Result", "Message of this `pulumi up`"), rows))
