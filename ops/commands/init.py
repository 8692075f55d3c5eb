"""`ops init`: from a fresh clone to a complete `pulumi preview`.

It asks for what only the operator knows, finds the rest, and writes each value into
Pulumi.<stack>.yaml at once. So it can be interrupted and run again: a setting that has a value is
neither asked for nor changed.
"""

from __future__ import annotations

import getpass
import os
import shlex
import shutil
import sys
from functools import partial
from pathlib import Path
from typing import Annotated, Final

import typer

from honeydue.config import stacks
from honeydue.config.changes import ALERTS, BACKUPS
from honeydue.config.cluster import ZONES
from ops.cluster import old_cluster
from ops.command import Commands, StackOption
from ops.pulumi import passphrase
from ops.pulumi.failures import PassphraseError
from ops.pulumi.stack import Stack
from ops.setup import answers, questions, safeguards, staging
from ops.setup.questions import Question, fill

MOVING_IN: Final = "docs/moving-in.md"
_LOCATION: Final = """
The servers will stand in {}. They belong near the database: across an ocean, each query takes
100 ms longer. A server keeps its location. honeydue:cluster.location may be
{}."""

app = Commands(first=None, needs_cluster=False)  # it makes the stack and the passphrase


@app.add
def init(
    stack: StackOption,
    *,
    running: Annotated[
        str, typer.Option("--from", metavar="KUBECONFIG", help="The cluster that runs today.")
    ] = "",
) -> None:
    """Set production up: some questions, then a preview. `--stack staging` sets a staging up."""
    _create(stack)
    print("Each answer is kept at once: you can stop, and run this again.")
    if stack.name == stacks.PRODUCTION and not running:
        questions.ask_about_the_product(stack)
    fill(stack, questions.about_the_vendors(stack))
    if running and not stack.outputs():
        answers.keep_encryption(stack, stack.settings.zone_id)
        old_cluster.current.take_over(stack, running)
    fill(stack, questions.about_the_rest(stack))
    safeguards.decide(stack, BACKUPS)
    fill(stack, questions.about_the_database(stack))
    fill(stack, questions.about_placeholders(stack))
    safeguards.decide(stack, ALERTS)
    fill(stack, safeguards.about_alerts(stack))
    stack.settings.checked()

    print("\nNothing is missing. This is what `pulumi up` would do:\n", flush=True)
    stack.engine.preview()
    if running:
        print(f"\n{old_cluster.current.report(stack, running)}")
    _show_next_steps(stack)
    if running:
        print(f"That touches no user. The next step: {MOVING_IN}")


def _create(stack: Stack) -> None:
    """Create the stack. A staging stack gets production's settings and passphrase."""
    if stack.name == stacks.TRIAL and not stack.settings.file.exists():
        shutil.copy(stack.folder / "examples" / stack.settings.file.name, stack.folder)
    shared = {} if stack.name in (stacks.PRODUCTION, stacks.TRIAL) else staging.copy_settings(stack)
    if not shared and "encryptionsalt:" not in stack.settings.file.read_text():
        passphrase.for_a_new_stack()
    _open(stack)
    fill(stack, [Question(path, partial(str, shared[path]), secret=True) for path in shared])


def _open(stack: Stack) -> None:
    """Creates the stack. Asks for the passphrase when its settings have another one."""
    while True:
        try:
            stack.backend.create_stack()
            stack.settings.decrypted()
            return
        except PassphraseError as error:
            if passphrase.FILE in os.environ or not sys.stdin.isatty():
                raise
            print(error.what)
            os.environ[passphrase.VALUE] = getpass.getpass("Passphrase (nothing is shown): ")


def _show_next_steps(stack: Stack) -> None:
    folder = "" if Path.cwd() == stack.folder else f" -C {shlex.quote(str(stack.folder))}"
    if not stack.outputs():
        print(_LOCATION.format(stack.settings.location, ", ".join(ZONES)))
    if stack.settings.get(questions.BACKUP_PASSWORD):
        print("\nWithout their password nobody can read the backups. To copy it to a safe place:")
        print(
            f"    pulumi{folder} config get --stack {stack.name} --path {questions.BACKUP_PASSWORD}"
        )
    print(f"\nKeep the settings (git add {stack.settings.file.name}), then:")
    if passphrase.VALUE not in os.environ and passphrase.FILE in os.environ:
        print(f"    export {passphrase.FILE}={os.environ[passphrase.FILE]}")
    if stack.name == stacks.PRODUCTION:
        print(f"    pulumi{folder} stack select {stack.name}")
    print(f"    pulumi{folder} up --stack {stack.name}")
