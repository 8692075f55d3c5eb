"""`ops rebuild`: disaster recovery. It reuses the surviving resources."""

from typing import Annotated

import typer

from honeydue.ops.frame import Outcome
from honeydue.ops.options import AllowDanger, BreakLock, StackOption, Yes
from honeydue.ops.rebuild import run
from honeydue.ops.rebuild.plan import Options
from honeydue.ops.runner import Commands

NewKeys = Annotated[
    bool, typer.Option("--new-keys", help="Replace the cluster's keys, and reinstall every server.")
]
FromFile = Annotated[
    bool,
    typer.Option("--from-file", help="Apply the release in the stack file, not the deployed one."),
]
BuildOption = Annotated[
    bool,
    typer.Option(
        "--build",
        help="If the Pulumi state is lost, build the images instead of using registry tags.",
    ),
]
DryRun = Annotated[
    bool,
    typer.Option(
        "--dry-run",
        help="Check whether a rebuild is possible, and change nothing. Exits with 1 if it is not.",
    ),
]

app = Commands(needs_cluster=False, runs_program=True)


@app.add
def rebuild(
    stack: StackOption,
    *,
    new_keys: NewKeys = False,
    from_file: FromFile = False,
    build: BuildOption = False,
    dry_run: DryRun = False,
    yes: Yes = False,
    allow_danger: AllowDanger = False,
    break_lock: BreakLock = False,
) -> Outcome:
    """Recover the stack after losing servers, keys or the Pulumi state."""
    options = Options(
        new_keys=new_keys,
        from_file=from_file,
        build=build,
        dry_run=dry_run,
        yes=yes,
        allow_danger=allow_danger,
        break_lock=break_lock,
        stack=stack.full_name if stack.named else "",
    )
    return run.rebuild(stack, options)
