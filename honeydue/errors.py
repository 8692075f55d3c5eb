"""Errors for the operator, of the program and of the commands. None is shown with a stack trace."""

from __future__ import annotations

import sys
import warnings
from types import TracebackType

from pulumi import RunError


class OpsError(RunError):
    """`what` is wrong and why, and the line that fixes it. Neither text may hold a secret."""

    def __init__(self, what: str, fix: str = "") -> None:
        super().__init__(f"{what}\n  fix: {fix}" if fix else what)
        self.what = what
        self.fix = fix


class UnreachableError(OpsError):
    """A vendor or the cluster gave no usable answer, however often it was asked."""


class RefusedError(OpsError):
    """A request is refused. `code` is a vendor's reason, such as `forbidden`, or HTTP's status."""

    def __init__(self, what: str, fix: str, code: str) -> None:
        super().__init__(what, fix)
        self.code = code


class NodeError(OpsError):
    """A node may not be changed now, or did not do what it should."""


def hide_abandoned_program() -> None:
    """Keep Python from reporting a run that Pulumi has abandoned. That would bury the step's error.

    After a failed step, the CLI ends the program with SIGINT at any moment, and the Automation API
    stops waiting for it. Both leave coroutines of Pulumi's runtime unfinished.
    """
    show_uncaught = sys.excepthook
    show_unraisable = sys.unraisablehook

    def uncaught(
        kind: type[BaseException], error: BaseException, trace: TracebackType | None
    ) -> None:
        if kind is KeyboardInterrupt:
            warnings.simplefilter("ignore", RuntimeWarning)  # "coroutine … was never awaited"
        else:
            show_uncaught(kind, error, trace)

    def unraisable(error: sys.UnraisableHookArgs) -> None:
        trace = error.exc_traceback
        in_runtime = trace and "/pulumi/runtime/" in trace.tb_frame.f_code.co_filename
        if not in_runtime and error.exc_type is not KeyboardInterrupt:
            show_unraisable(error)

    sys.excepthook = uncaught
    sys.unraisablehook = unraisable
