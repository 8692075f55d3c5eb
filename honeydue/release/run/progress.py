"""Shows what a run is doing, in one line of Pulumi's display."""

from contextvars import copy_context

import pulumi

from honeydue.local.waiting import Report


def make_progress_reporter() -> Report:
    """Return a function that shows a line of progress, unless it repeats the previous one.

    That function raises if Pulumi has exited, which stops the deploy. So a step must call it often.
    """
    shown = ""
    context = copy_context()  # It has the connection to Pulumi, which other threads do not.

    def report(line: str) -> None:
        nonlocal shown
        log = pulumi.log.debug if line == shown else pulumi.log.info
        context.copy().run(log, line, ephemeral=True)
        shown = line

    return report
