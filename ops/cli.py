"""The command `ops`. Each of its commands is a module of `ops.commands`.

A module is imported only when its command is typed, so that `ops --help` answers at once.
"""

from __future__ import annotations

import tomllib
from collections.abc import Sequence
from importlib import import_module
from pathlib import Path
from typing import Annotated, Any, Final

import typer
from typer.core import TyperGroup

PROJECT: Final = Path(__file__).parents[1] / "pyproject.toml"
HELP: Final = ("-h", "--help")
COMMANDS: Final = {
    "status": "Is production well? If not: the cause, and the line that fixes it.",
    "logs": "Show the logs of a service, or follow them.",
    "deploy": "Bring a commit and your settings to production.",
    "rollback": "Go back to a recorded release.",
    "releases": "List the releases: when, by whom, and what changed.",
    "run": "Run a command once, with the image and the secrets of a service.",
    "database": "Open psql; back up the users' data, test or restore a backup.",
    "nodes": "Upgrade, replace or restart the servers, one by one.",
    "repair": "Complete a command that was killed or has failed.",
    "rebuild": "Bring production back after servers, keys or the state are lost.",
    "allow-ip": "Let this machine's IP address through the firewall.",
    "init": "Set production up, from nothing or from the cluster of today.",
}
_MOVE: Final = "ops.moving.entry"
_KNOW_THE_MOVE: Final[set[str]] = set()
if (Path(__file__).parent / "moving/entry.py").exists():  # It may be deleted after the move.
    COMMANDS["move"] = "Bring users here from the cluster that runs today, or back."
    _KNOW_THE_MOVE.update(("init", "move", "repair", "status"))
EXIT_CODES: Final = """\b
Exit codes:
  0    done, or nothing to do
  1    production is unchanged
  2    wrong command line
  3    failed, and the last good release runs again
  4    failed, and production may be broken
  5    done, but users get an error, as before
  130  stopped by Ctrl-C"""


def command(name: str) -> Any:
    """Imports the command with this name."""
    if name in _KNOW_THE_MOVE:
        import_module(_MOVE).install()
    module = import_module(_MOVE if name == "move" else f"ops.commands.{name.replace('-', '_')}")
    loaded = typer.main.get_command(module.app)
    loaded.help = loaded.help or COMMANDS[name]
    return loaded


class _LazyGroup(TyperGroup):
    def resolve_command(self, ctx: Any, args: list[str]) -> tuple[str | None, Any, list[str]]:
        name, listed, rest = super().resolve_command(ctx, args)
        if not name or not listed:
            return name, listed, rest
        loaded = command(name)
        if not ctx.resilient_parsing:  # That is the shell's completion.
            import_module("ops.command").prepare_this_process()
            ctx.with_resource(import_module("ops.terminal").showing_slow_requests())
            has_only_options = not rest or rest[0].startswith("-")
            if isinstance(loaded, TyperGroup) and has_only_options:
                rest = rest if {*rest} & {*loaded.commands, *HELP} else ["list", *rest]
        return name, loaded, rest


app = typer.Typer(
    cls=_LazyGroup,
    context_settings={"help_option_names": HELP, "max_content_width": 100},
    epilog=EXIT_CODES,
    pretty_exceptions_enable=False,  # it would show local variables, and secrets in them
    rich_markup_mode=None,
)
for _name, _summary in COMMANDS.items():
    app.command(_name, short_help=_summary)(lambda: None)


@app.callback(invoke_without_command=True, subcommand_metavar="COMMAND [ARGS]...")
def _ops(
    context: typer.Context,
    version: Annotated[bool, typer.Option("--version", help="Show the version.")] = False,
) -> None:
    """Operate production, or the rehearsal. `ops COMMAND -h` shows the options of a command."""
    if version:
        print(tomllib.loads(PROJECT.read_text())["project"]["version"])
        raise typer.Exit
    if not context.invoked_subcommand:
        print(context.get_help())


def main(words: Sequence[str]) -> int:
    """Runs one command, and returns its exit code."""
    try:
        app(args=[*words], prog_name="ops")
    except SystemExit as end:
        return end.code if isinstance(end.code, int) else 1
    except (import_module("honeydue.errors").OpsError, OSError) as error:  # before a command runs
        import_module("ops.terminal").report(error)
        return 1
    return 0
