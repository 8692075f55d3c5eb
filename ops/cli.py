"""`python -m ops`: the operator's verbs. Each is a module of its own, with the same name."""

from __future__ import annotations

import signal
import sys
import tomllib
from collections.abc import Sequence
from importlib import import_module
from pathlib import Path
from typing import Any, Final

import typer

from honeydue.errors import OpsError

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
        print(f"error: there is no verb {verb}\n    fix: python -m ops --help", file=sys.stderr)
        return 2
    for number in (signal.SIGTERM, signal.SIGHUP):  # a closed terminal ends a verb in order, too
        signal.signal(number, signal.default_int_handler)
    try:
        found = command(verb)
        if hasattr(found, "commands") and not {*rest} & {*found.commands, "--help"}:
            rest.insert(0, "list")
        found(args=rest, prog_name=f"python -m ops {verb}")
    except OpsError as error:
        print(f"error: {error}", file=sys.stderr)
        return 1
    except SystemExit as end:
        return end.code if isinstance(end.code, int) else 1
    return 0


def command(verb: str) -> Any:
    return typer.main.get_command(import_module(f"ops.{verb}").app)
