"""`python -m rehearsal`: the whole production on this machine, run by Pulumi's own CLI.

Without a command it is the guided rehearsal: rehearsal/tour.py.
Exit codes: 0 done; 1 refused or failed (the cause is on the terminal); 2 wrong command line;
130 stopped by Ctrl-C.
"""

import os
import shlex
import sys
import time
from collections.abc import Sequence
from enum import StrEnum
from textwrap import indent
from typing import Annotated, Literal
from urllib.parse import urlencode

import typer

from rehearsal import images, own_stack, serve, tour
from rehearsal.clouds.healthchecks import CHECKS, FakeHealthchecks
from rehearsal.environment import STACK, environment
from rehearsal.home import Home, RehearsalError
from rehearsal.kubelet.failures import KINDS
from rehearsal.lose import lose
from rehearsal.terminal import waiting
from rehearsal.tools import system
from rehearsal.tools.cache import make

Failure = StrEnum("Failure", {kind: kind for kind in KINDS})  # type: ignore[misc]  # from a table
FAILURES = "; ".join(f"{kind}: {meaning}" for kind, meaning in KINDS.items())

app = typer.Typer(
    context_settings={"help_option_names": ("-h", "--help"), "max_content_width": 100},
    pretty_exceptions_enable=False,
    rich_markup_mode=None,
    add_completion=False,
)


def main(arguments: Sequence[str]) -> int:
    try:
        app(args=[*arguments], prog_name="python -m rehearsal")
    except SystemExit as end:
        return end.code if isinstance(end.code, int) else 1
    except RehearsalError as error:
        print(f"error: {error}", file=sys.stderr)
        return 1
    return 0


@app.callback(invoke_without_command=True, subcommand_metavar="[COMMAND]")
def _rehearsal(
    context: typer.Context,
    with_images: Annotated[
        bool, typer.Option("--images", help="With a real registry and builder, until `reset`.")
    ] = False,
    stack: Annotated[
        str, typer.Option(help="Rehearse a copy of your settings, such as prod.")
    ] = "",
) -> None:
    """The whole production on this machine. Without a command: preview, up, preview again, and
    show what runs."""
    if not context.invoked_subcommand:
        raise typer.Exit(rehearse(Home.current(), stack, with_images=with_images))


def rehearse(home: Home, wanted: str, *, with_images: bool) -> int:
    stack = wanted or serve.read(home).get("original") or STACK
    if stack == STACK:
        os.environ.update(environment(home))
        return tour.rehearse(home, with_images=with_images)
    own_stack.choose(home, stack)
    copy = own_stack.Copy(home, stack, with_images=with_images or images.is_on(home))
    os.environ.update(environment(home))
    try:
        copy.write()
        return tour.rehearse(home, with_images=with_images)
    except RehearsalError as error:  # The operator has to correct the original.
        raise RehearsalError(str(error).replace(serve.stack(home), stack)) from None
    finally:
        tour.show("What was replaced", copy.replaced)
        tour.show("What this rehearsal could not try", copy.untried)


@app.command()
def env() -> None:
    """Point a shell at the rehearsal: eval "$(python -m rehearsal env)"."""
    for name, value in environment(Home.current()).items():
        print(f"export {name}={shlex.quote(value)}")


@app.command("old")
def old_command() -> None:
    """Set up a production by hand, to be moved (docs/moving-in.md)."""
    from rehearsal import old  # noqa: PLC0415 - the other commands need not wait for it

    home = Home.current()
    system.install_missing("rehearsal")
    environment(home)
    with waiting("The sample application is built (once)"):
        make(*old.processes.BINARIES.values())
    answer = serve.ask(serve.place(home).hcloud, "POST", "/old", serve.START_SECONDS * 5)
    print(old.next_steps(answer["kubeconfig"]))


@app.command()
def down() -> None:
    """End every process, and keep the state."""
    print("ended; the state is kept" if serve.down(Home.current()) else "nothing was running")


@app.command()
def reset() -> None:
    """End every process, and delete the state and all that was made."""
    home = Home.current()
    serve.reset(home)
    print(f"{home.root} is deleted")


@app.command("lose")
def lose_command(
    what: Literal["server", "servers", "location", "state", "everything", "old"],
    name: Annotated[str | None, typer.Argument(help="The server or the location.")] = None,
) -> None:
    """Lose something without Pulumi's knowledge."""
    if what == "server" and not name:
        raise RehearsalError("which server? python -m rehearsal lose server honeydue-2")
    print(lose(Home.current(), what, name))


@app.command()
def alerts() -> None:
    """Show the heartbeat's latest pings at the fake Healthchecks."""
    for check in CHECKS.values():
        pings = FakeHealthchecks(Home.current().clouds).pings(check)
        if not pings:
            print(f"{check}: no ping yet")
        for ping in pings[-1:]:
            state = "up" if ping.is_success else "DOWN"
            print(f"{check}: {state}, {time.time() - ping.time:.0f} s ago")
            print(indent(ping.text, "    "), end="\n\n")


@app.command()
def sell_out(
    server_type: Annotated[str, typer.Argument(help="Such as cx33.")] = "all",
    location: Annotated[str, typer.Argument(help="Such as nbg1.")] = "all",
    restock: Annotated[bool, typer.Option("--restock", help="Make everything available.")] = False,
) -> None:
    """Make servers unavailable at the fake Hetzner."""
    request = ("DELETE", "/sold-out") if restock else ("PUT", f"/sold-out/{server_type}/{location}")
    sold_out = serve.ask(serve.place(Home.current()).hcloud, *request)["sold_out"]
    print("sold out:", ", ".join(sorted({*sold_out})) or "nothing")


@app.command()
def refuse(
    vendor: Literal["hcloud", "cloudflare"],
    code: Annotated[str, typer.Argument(help="Such as forbidden or rate_limit_exceeded.")],
    request: Annotated[str, typer.Argument(help="Such as 'POST /servers*'.")] = "*",
    times: Annotated[int, typer.Option(help="0 ends it.")] = 1,
) -> None:
    """Let a vendor refuse its next requests."""
    query = urlencode({"request": request, "times": times})
    serve.ask(getattr(serve.place(Home.current()), vendor), "PUT", f"/refuse/{code}?{query}")


@app.command()
def behave(
    service: Literal["api", "worker", "admin"],
    kind: Annotated[Failure, typer.Argument(help=FAILURES)],
    seconds: Annotated[float, typer.Argument(help="For `slow` and `exits`.")] = 60,
) -> None:
    """Commit a failure to the sample application."""
    home = Home.current()
    if serve.stack(home) != STACK:
        raise RehearsalError("this needs the sample application\n  fix: make reset rehearse")
    if images.is_on(home):
        raise RehearsalError(
            "this rehearsal's containers are real, and do what their images do\n"
            f"  fix: break {images.app_folder(home)}, commit that, and deploy it"
        )
    file = images.app_folder(home) / service / "failure.go"
    file.write_text(f"package main\n\n// rehearsal: {kind} {seconds}\n")
    images.commit(home, f"{service}: {kind}")
    print(f"{service} of the commit {images.release(home)}: {KINDS[kind]}")
    print("To release it: ops deploy")
    if kind == "answers-500":
        print("A deploy detects this only with traffic: docs/architecture.md#the-rehearsal")
