"""`python -m ops`: the door to all verbs. Each verb is a module with its name."""

from __future__ import annotations

import os
import signal
import sys
import tomllib
import traceback
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import wraps
from importlib import import_module
from pathlib import Path
from typing import Annotated, Any, Final, TypeVar

import typer

from honeydue.cloudflare.vendor import OTHER_CREDENTIALS
from honeydue.errors import NoAnswerError, OpsError
from honeydue.kubernetes.logs import harmless
from ops.pulumi import passphrase
from ops.pulumi.stack import Stack

PROJECT: Final = Path(__file__).parents[1] / "pyproject.toml"
VERBS: Final = {
    "status": "Is production well? If not: the cause, and the line that fixes it.",
    "deploy": "Bring a commit and your settings to production.",
    "rollback": "Go back to the good release before this one.",
    "releases": "List the releases, and how each ended.",
    "database": "Back up the users' data, test the backups, restore one.",
    "nodes": "Upgrade, replace or restart the servers, one by one.",
    "repair": "Complete a command that was killed or has failed.",
    "rebuild": "Bring production back after servers, keys or Pulumi's state are lost.",
    "watch": "For cron: report to Healthchecks whether production is well.",
    "init": "Set production up, from nothing or from the cluster that runs today.",
    "move": "Bring users here from the cluster that runs today, or back.",
}
HELP: Final = """\
python -m ops VERB           The same on production and in the rehearsal.

{verbs}

  python -m ops VERB --help shows the options of a verb.

exit code  0 done, or nothing to do     3 failed, and the last good release runs again
           1 production is unchanged    4 failed, and production may be broken
           2 wrong command line         5 done, but users get an error, as before
                                      130 stopped by Ctrl-C"""


def main(words: Sequence[str]) -> int:
    """Runs one verb; its exit code."""
    verb, *rest = words or ["--help"]
    if verb in ("--help", "-h"):
        print(HELP.format(verbs="\n".join(f"  {name:<10} {VERBS[name]}" for name in VERBS)))
        return 0
    if verb == "--version":
        print(tomllib.loads(PROJECT.read_text())["project"]["version"])
        return 0
    if verb not in VERBS:
        print(f"error: there is no verb {verb}\n  fix: python -m ops --help", file=sys.stderr)
        return 2
    return _run(verb, rest)


def _run(verb: str, rest: list[str]) -> int:
    for number in (signal.SIGTERM, signal.SIGHUP):  # a closed terminal ends a verb in order, too
        signal.signal(number, signal.default_int_handler)
    passphrase.find()
    for name in OTHER_CREDENTIALS:
        os.environ.pop(name, None)
    try:
        found = command(verb)
        if hasattr(found, "commands") and not {*rest} & {*found.commands, "--help"}:
            rest.insert(0, "list")
        found(args=rest, prog_name=f"python -m ops {verb}")
    except (OpsError, OSError) as error:
        _report(error)
        return 1
    except SystemExit as end:
        return end.code if isinstance(end.code, int) else 1
    return 0


def _report(error: Exception) -> None:
    """Its text may quote a server, which must not draw on the terminal."""
    if isinstance(error, OSError):  # a full disk, for example
        error = OpsError(str(error), "correct that, then run the same again")
    print("error:", "\n".join(map(harmless, str(error).split("\n"))), file=sys.stderr)


def command(verb: str) -> Any:
    return typer.main.get_command(import_module(f"ops.{verb}").app)


# What a verb needs before it begins


def check(stack: Stack) -> None:
    """The stack's file, Pulumi, its backend, the stack in it, and the passphrase."""
    stack.config()
    with ThreadPoolExecutor() as pool:  # Each takes half a second, and most commands need both.
        pool.submit(stack.state)
        stack.config(secrets=True)


def check_this_machine(stack: Stack) -> None:
    """Checks the laptop without the backend, for a verb that works while the backend is down."""
    with suppress(NoAnswerError):
        check(stack)


# How the function of a verb becomes its command


def _stack(name: str | Stack) -> Stack:
    return name if isinstance(name, Stack) else Stack.open(name)


Here = Annotated[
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
"""The stack on which a verb works."""
DryRun = Annotated[bool, typer.Option("--dry-run", help="Show the changes, and stop.")]
ServiceOption = Annotated[
    str,
    typer.Option("--service", metavar="ROW", help="Only the rows of this row's repository."),
]
Yes = Annotated[bool, typer.Option("--yes", "-y", help="Do not ask.")]
BreakLock = Annotated[
    bool, typer.Option("--break-lock", help="The command that holds the lock was killed.")
]
Verb = TypeVar("Verb", bound=Callable[..., Any])


class Commands(typer.Typer):
    def __init__(self, first: Callable[[Stack], None] | None = check) -> None:
        super().__init__(
            pretty_exceptions_enable=False,  # it would show local variables, and secrets in them
            rich_markup_mode=None,
            add_completion=False,
        )
        self._first = first

    def add(self, verb: Verb) -> Verb:
        """A verb returns its exit code, or False when the operator has said no. From its first
        change on (`Stack.changes`), a failure has the exit code 4."""

        @wraps(verb)
        def run(stack: Stack, **options: Any) -> None:
            if self._first:
                self._first(stack)
            try:
                result = verb(stack, **options)
            except OpsError as error:
                _report(OpsError(error.what, stack.addressed(error.fix)))
                result = False
            except OSError as error:
                _report(error)
                result = False
            except Exception:
                if not stack.changes:
                    raise
                traceback.print_exc()
                result = False
            code = int(not result) if isinstance(result, bool) else int(result or 0)
            raise typer.Exit(4 if code == 1 and stack.changes else code)

        self.command(verb.__name__.rstrip("_"))(run)
        return verb
