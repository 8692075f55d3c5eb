"""The command reference, from the same definitions as `--help`."""

from __future__ import annotations

import inspect
import re
from collections.abc import Iterator, Mapping
from typing import Any

import typer

from ops import cli
from rehearsal.cli import app as rehearsal_app
from scripts.reference.markdown import page, table


def render() -> str:
    ops = {name: cli.command(name) for name in cli.COMMANDS}
    index = [(f"[`ops {name}`](#ops-{name})", summary) for name, summary in cli.COMMANDS.items()]
    exit_codes = re.findall(r"(?m)^ +(\d+) +(.+)", cli.EXIT_CODES)
    assert exit_codes
    return page(
        "Command reference",
        "`ops` operates a stack. [The rehearsal](#python--m-rehearsal), a simulated production on"
        " your machine, has its own commands. Every command accepts `-h` or `--help`.",
        table(("Command", "Description"), index),
        "## Exit codes",
        table(("Exit code of `ops`", "Meaning"), exit_codes),
        *_command("ops", typer.main.get_command(cli.app), "##", ops),
        *_command("python -m rehearsal", typer.main.get_command(rehearsal_app), "##"),
    )


def _command(
    name: str, command: Any, heading: str, children: Mapping[str, Any] | None = None
) -> Iterator[str]:
    context = typer.Context(command, info_name=name)
    yield f"{heading} {name}"
    yield f"```text\nUsage: {name} {' '.join(command.collect_usage_pieces(context))}\n```"
    yield from _paragraphs(command.help)
    rows = []
    for parameter in command.params:
        if record := parameter.get_help_record(context):
            usage, description = record
            rows.append((f"`{usage}`", description))
    yield table(("Argument or option", "Description"), rows)
    if not children:  # The epilog of `ops` itself lists the exit codes.
        yield from _paragraphs(command.epilog)
    for word, child in (children or getattr(command, "commands", {})).items():
        if not child.hidden:
            yield from _command(f"{name} {word}", child, f"{heading}#")


def _paragraphs(text: str | None) -> Iterator[str]:
    """Convert help text to Markdown. Click marks preformatted paragraphs with a backspace."""
    for paragraph in inspect.cleandoc(text or "").split("\n\n"):
        yield f"```text{paragraph[1:]}\n```" if paragraph.startswith("\b") else paragraph
