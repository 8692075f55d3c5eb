"""The command-line options that several commands share."""

from __future__ import annotations

from typing import Annotated

import typer

from ops.pulumi.stack import Stack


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
        help="The Pulumi stack to operate on.",
        show_default="PULUMI_STACK, the selected stack, or prod",
    ),
]
DryRun = Annotated[
    bool, typer.Option("--dry-run", help="Preview the changes without applying them.")
]
AllowDanger = Annotated[
    bool, typer.Option("--allow-danger", help="Proceed even if the plan has changes marked DANGER.")
]
NoVerify = Annotated[
    bool,
    typer.Option(
        "--no-verify", help="Skip the canary check and the observation period after the rollout."
    ),
]
AsJson = Annotated[bool, typer.Option("--json", help="Print the result as JSON.")]
Yes = Annotated[bool, typer.Option("--yes", "-y", help="Skip the confirmation prompt.")]
BreakLock = Annotated[
    bool,
    typer.Option(
        "--break-lock",
        help=(
            "Remove another command's lock on the stack. Use only if that command is no longer "
            "running."
        ),
    ),
]
