"""`ops status`: is production well? If not: the cause, and the line that fixes it."""

from __future__ import annotations

from ops.command import Commands, StackOption, check_this_machine
from ops.status.health import read, screen

app = Commands(first=check_this_machine, needs_cluster=False)


@app.add
def status(stack: StackOption) -> bool:
    """Is production well? If not: the cause, and the line that fixes it. Exit code 1: not well."""
    result = read(stack)
    print(screen(result))
    return result.verdict == "well"
