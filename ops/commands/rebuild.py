"""`ops rebuild`: restores what was running, with whatever is still available."""

from __future__ import annotations

from typing import Annotated

import typer

from ops.command import AllowDanger, BreakLock, Commands, StackOption, Yes
from ops.rebuild import steps
from ops.rebuild.plan import Options

NewKeys = Annotated[
    bool, typer.Option("--new-keys", help="Replace the cluster's keys, and reinstall every server.")
]
FromFile = Annotated[
    bool,
    typer.Option("--from-file", help="Apply the release in the config file, not the deployed one."),
]
Build = Annotated[
    bool,
    typer.Option("--build", help="Without a state, build images instead of using registry tags."),
]
ServerType = Annotated[
    str, typer.Option(metavar="TYPE", help="Order missing servers with this type.")
]
Location = Annotated[
    str, typer.Option(metavar="NAME", help="Order missing servers here, with new addresses.")
]
DryRun = Annotated[bool, typer.Option("--dry-run", help="Only check whether a rebuild would work.")]

app = Commands(needs_cluster=False)


@app.add
def rebuild(
    stack: StackOption,
    *,
    new_keys: NewKeys = False,
    from_file: FromFile = False,
    build: Build = False,
    server_type: ServerType = "",
    location: Location = "",
    dry_run: DryRun = False,
    yes: Yes = False,
    allow_danger: AllowDanger = False,
    break_lock: BreakLock = False,
) -> bool:
    """Restore production after servers, keys or the state are lost."""
    options = Options(
        new_keys=new_keys,
        from_file=from_file,
        build=build,
        server_type=server_type,
        location=location,
        dry_run=dry_run,
        yes=yes,
        allow_danger=allow_danger,
        break_lock=break_lock,
    )
    return steps.rebuild(stack, options)
