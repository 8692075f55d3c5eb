"""`python -m rehearsal`: the whole production on this machine, run by Pulumi's own CLI.

Without a command it is the guided rehearsal: rehearsal/tour.py.
Exit codes: 0 done; 1 refused or failed (the cause is on the terminal); 2 wrong command line.
"""

import argparse
import os
import shlex
import sys
from collections.abc import Callable, Sequence
from urllib.parse import urlencode

from rehearsal import images, own_stack, serve, tour
from rehearsal.environment import STACK, environment
from rehearsal.home import Home, RehearsalError
from rehearsal.kubelet.failures import KINDS
from rehearsal.lose import lose
from rehearsal.tools import system
from rehearsal.tools.cache import make, waiting

Command = Callable[[argparse.Namespace, Home], int]


def main(arguments: Sequence[str]) -> int:
    options = parser().parse_args(arguments)
    command: Command = options.command
    try:
        return command(options, Home.current())
    except RehearsalError as error:
        print(f"error: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 1


def parser() -> argparse.ArgumentParser:
    top = argparse.ArgumentParser(
        prog="python -m rehearsal",
        description="The whole production on this machine. Without a command: preview, up, preview "
        "again, and show what runs.",
    )
    top.set_defaults(command=rehearse)
    top.add_argument(
        "--images",
        action="store_true",
        help="with a real registry and builder (this rehearsal keeps them until `reset`)",
    )
    top.add_argument("--stack", help="rehearse a copy of your own settings, such as prod")
    commands = top.add_subparsers(title="commands", metavar="COMMAND")

    def add(name: str, command: Command, help_: str) -> argparse.ArgumentParser:
        sub = commands.add_parser(name, help=help_, description=help_)
        sub.set_defaults(command=command)
        return sub

    add("env", env, 'lead a shell to the rehearsal: eval "$(python -m rehearsal env)"')
    add("old", old_command, "set up a production by hand, to be moved (docs/moving-in.md)")
    add("down", down, "end every process, keep the state")
    add("reset", reset, "end every process, delete the state and all that was made")
    lose_ = add("lose", lose_command, "lose something without Pulumi's knowledge")
    lose_.add_argument("what", choices=["server", "servers", "state", "everything", "old"])
    lose_.add_argument("name", nargs="?", help="the server's name")
    behave_ = add("behave", behave_command, "commit a failure to the sample application")
    behave_.add_argument("service", choices=["api", "worker", "admin"])
    kinds = "; ".join(f"{kind}: {is_}" for kind, is_ in KINDS.items())
    behave_.add_argument("kind", choices=KINDS, help=kinds)
    behave_.add_argument("seconds", type=float, nargs="?", default=60, help="of `slow`")
    refuse_ = add("refuse", refuse_command, "let a vendor refuse its next requests")
    refuse_.add_argument("vendor", choices=["hcloud", "cloudflare"])
    refuse_.add_argument("code", help="such as forbidden, unavailable or rate_limit_exceeded")
    refuse_.add_argument("request", nargs="?", default="*", help="such as 'POST /servers*'")
    refuse_.add_argument("--times", type=int, default=1, help="0 ends it")
    return top


def rehearse(options: argparse.Namespace, home: Home) -> int:
    stack = options.stack or serve.read(home).get("original")
    if stack in (None, STACK):
        os.environ.update(environment(home))
        return tour.rehearse(home, with_images=options.images)
    own_stack.choose(home, stack)
    copy = own_stack.Copy(home, stack, with_images=options.images or images.is_on(home))
    os.environ.update(environment(home))
    try:
        copy.write()
        return tour.rehearse(home, with_images=options.images)
    except RehearsalError as error:  # The operator has to correct the original.
        raise RehearsalError(str(error).replace(serve.stack(home), stack)) from None
    finally:
        tour.show("What was replaced", copy.replaced)
        tour.show("What this rehearsal could not try", copy.untried)


def env(_options: argparse.Namespace, home: Home) -> int:
    for name, value in environment(home).items():
        print(f"export {name}={shlex.quote(value)}")
    return 0


def old_command(_options: argparse.Namespace, home: Home) -> int:
    from rehearsal import old  # noqa: PLC0415 - the other commands need not wait for it

    system.install_missing("rehearsal")
    environment(home)
    with waiting("The sample application is built (once)"):
        make(*old.processes.BINARIES.values())
    answer = serve.ask(serve.place(home).hcloud, "POST", "/old", serve.START_SECONDS * 5)
    print(old.next_steps(answer["kubeconfig"]))
    return 0


def down(_options: argparse.Namespace, home: Home) -> int:
    print("ended; the state is kept" if serve.down(home) else "nothing was running")
    return 0


def reset(_options: argparse.Namespace, home: Home) -> int:
    serve.reset(home)
    print(f"{home.root} is deleted")
    return 0


def lose_command(options: argparse.Namespace, home: Home) -> int:
    if options.what == "server" and not options.name:
        raise RehearsalError("which server? python -m rehearsal lose server honeydue-2")
    print(lose(home, options.what, options.name))
    return 0


def refuse_command(options: argparse.Namespace, home: Home) -> int:
    query = urlencode({"request": options.request, "times": options.times})
    serve.ask(getattr(serve.place(home), options.vendor), "PUT", f"/refuse/{options.code}?{query}")
    return 0


def behave_command(options: argparse.Namespace, home: Home) -> int:
    if serve.stack(home) != STACK:
        raise RehearsalError("this needs the sample application\n  fix: make reset rehearse")
    if images.is_on(home):
        raise RehearsalError(
            "this rehearsal's containers are real, and do what their images do\n"
            f"  fix: break {images.app_folder(home)}, commit that, and deploy it"
        )
    file = images.app_folder(home) / options.service / "failure.go"
    file.write_text(f"package main\n\n// rehearsal: {options.kind} {options.seconds}\n")
    images.commit(home, f"{options.service}: {options.kind}")
    print(f"{options.service} of the commit {images.release(home)}: {KINDS[options.kind]}")
    print("To release it: ops deploy")
    return 0
