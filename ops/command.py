"""What all commands share: their options, the checks before they begin, and their exit codes."""

from __future__ import annotations

import os
import signal
import socket
import sys
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import wraps
from typing import Annotated, Any, TypeVar

import typer

from honeydue.clients.waiting import waiting_for
from honeydue.cloudflare.credentials import OTHER_CREDENTIALS
from honeydue.config import overrides
from honeydue.errors import OpsError, UnreachableError
from ops.pulumi import passphrase
from ops.pulumi.stack import Stack
from ops.terminal import confirmed, report
from ops.vendors import firewall


def prepare_this_process() -> None:
    """Sets the signal handlers and the environment that every command needs."""
    for number in (signal.SIGTERM, signal.SIGHUP):  # a closed terminal ends a command in order, too
        signal.signal(number, signal.default_int_handler)
    passphrase.find()
    for name in OTHER_CREDENTIALS:
        os.environ.pop(name, None)


def _refuse_a_stopped_rehearsal() -> None:
    """Its silence would look like the loss of a whole production."""
    if edge := os.environ.get("HONEYDUE_EDGE", "").partition(",")[0]:
        host, _, port = edge.rpartition(":")
        try:
            socket.create_connection((host, int(port)), timeout=5).close()
        except ConnectionRefusedError:
            what = "this shell works on the rehearsal, which does not run"
            raise OpsError(what, "make rehearse; for production, open a new shell") from None


def check(stack: Stack) -> None:
    """The stack's file, Pulumi, its backend, the stack in it, and the passphrase."""
    stack.settings.written()
    # Each takes half a second, and most commands need both.
    with waiting_for("the state and the settings"), ThreadPoolExecutor() as pool:
        pool.submit(stack.backend.state)
        stack.settings.decrypted()


def check_this_machine(stack: Stack) -> None:
    """Checks the laptop without the backend, for a command that works while the backend is down."""
    with suppress(UnreachableError):
        check(stack)


def _require_firewall_access(stack: Stack) -> None:
    """Offer to add a blocked address. `--yes` does not accept, because it may be a CI runner."""
    if not stack.outputs() or stack.is_reachable():
        return
    if address := firewall.blocked_address(stack):
        what = f"the firewall does not allow this machine ({address}) to reach the API server"
        if not (sys.stdin.isatty() and confirmed(f"Note: {what}. Allow it?", yes=False)):
            raise OpsError(what, firewall.ALLOW_IP)
        firewall.allow(stack, address)


# How the function of a command is registered


def _stack(name: str | Stack) -> Stack:
    return name if isinstance(name, Stack) else Stack.open(name)


StackOption = Annotated[
    Stack,
    typer.Option(
        "--stack",
        "-s",
        metavar="STACK",
        parser=_stack,
        default_factory=lambda: Stack.open(),  # noqa: PLW0108 - tests replace it
        show_default="PULUMI_STACK, the selected one, or prod",
    ),
]
"""The stack on which a command works."""
DryRun = Annotated[bool, typer.Option("--dry-run", help="Show the changes, and stop.")]
AllowDanger = Annotated[
    bool, typer.Option("--allow-danger", help="Go on in spite of the lines marked DANGER.")
]
NoVerify = Annotated[bool, typer.Option("--no-verify", help="Skip the canary and the observation.")]
Yes = Annotated[bool, typer.Option("--yes", "-y", help="Do not ask.")]
BreakLock = Annotated[
    bool, typer.Option("--break-lock", help="The command that holds the lock was killed.")
]
Function = TypeVar("Function", bound=Callable[..., Any])


class Commands(typer.Typer):
    """The Typer application of one module. `first` runs before each of its commands."""

    def __init__(
        self, first: Callable[[Stack], None] | None = check, *, needs_cluster: bool = True
    ) -> None:
        super().__init__(
            pretty_exceptions_enable=False,  # it would show local variables, and secrets in them
            rich_markup_mode=None,
            add_completion=False,
        )
        self._first = first
        self._needs_cluster = needs_cluster

    def _check(self, stack: Stack) -> None:
        overrides.refuse_for_a_real_stack(stack.name)
        _refuse_a_stopped_rehearsal()
        if self._first:
            self._first(stack)
        if self._needs_cluster:
            _require_firewall_access(stack)

    def add(self, function: Function) -> Function:
        """A command returns its exit code, or False when the operator has said no. From its first
        change on (`Stack.changes`), a failure has the exit code 4."""

        @wraps(function)
        def run(stack: Stack, **options: Any) -> None:
            try:
                with stack.in_advice():
                    self._check(stack)
                    result = function(stack, **options)
            except (OpsError, OSError) as error:
                report(error)
                result = False
            except Exception:
                if not stack.changes:
                    raise
                traceback.print_exc()
                result = False
            code = int(not result) if isinstance(result, bool) else int(result or 0)
            raise typer.Exit(4 if code == 1 and stack.changes else code)

        self.command(function.__name__.rstrip("_").replace("_", "-"))(run)
        return function
