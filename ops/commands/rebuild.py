"""`ops rebuild`: whatever was lost, production serves again.

What lives is kept, and `pulumi up` creates the rest, with the old addresses. A cluster that has
lost its keys or most of its managers is made anew, and for that its last servers are deleted.
Nothing is written before the operator has agreed. Killed at any step, the same command goes on.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator, Sequence
from contextlib import chdir, contextmanager
from typing import Annotated, Final

import typer
from pulumi.automation.events import EngineEvent

from honeydue.clients import urls
from honeydue.clients.hetzner import Hetzner
from honeydue.clients.registry import RegistryError
from honeydue.clients.waiting import wait_until
from honeydue.config import digests, services
from honeydue.config.changes import IMAGES
from honeydue.config.middlewares import expected_statuses
from honeydue.config.settings import Settings
from honeydue.errors import NoAnswerError, OpsError
from honeydue.hetzner.check_plan import sold_out
from honeydue.images import build
from honeydue.images.images import by_command, credentials, request
from honeydue.k3s.releases import K3s
from ops.cluster.lock import acquire_lock_if_possible, break_cluster_lock, break_pulumi_lock
from ops.cluster.losses import KEYS, Losses
from ops.cluster.maintenance import refuse_during_maintenance
from ops.command import AllowDanger, BreakLock, Commands, StackOption, Yes
from ops.pulumi.changes import write
from ops.pulumi.failures import UpdateError
from ops.pulumi.stack import Exported, Stack, variables
from ops.release.apply import dangers_of, require_consent
from ops.terminal import Clock, aligned, confirmed, paint, url_table
from ops.vendors import k3s
from ops.vendors.inventory import CLOUDFLARE, require_vendors
from ops.vendors.state import DEPLOYMENT, complete_state, drop_dead_links

SERVER: Final = "hcloud:index/server:Server"
OBJECTS: Final = "kubernetes:"
"""Types of resources, or how they begin."""
_TIMEOUT_SECONDS: Final = 300.0  # seconds for the public URLs: Traefik is as new as the cluster
_PHASES: Final = {  # by the resource whose change begins it
    SERVER: "new servers",
    "pulumi:providers:kubernetes": "the cluster answers",
    OBJECTS: "the cluster's objects",
    f"{DEPLOYMENT} workloads-": "the services",
}


app = Commands()


@app.add
def rebuild(
    stack: StackOption,
    *,
    new_keys: Annotated[
        bool,
        typer.Option(
            "--new-keys",
            help="Replace the cluster's keys, because they may be stolen. Deletes all servers.",
        ),
    ] = False,
    yes: Yes = False,
    allow_danger: AllowDanger = False,
    break_lock: BreakLock = False,
) -> bool:
    """Bring production back after a disaster: keep what lives, create the rest."""
    return run(stack, new_keys=new_keys, yes=yes, allow_danger=allow_danger, break_lock=break_lock)


def run(
    stack: Stack,
    *,
    anew: bool = False,
    new_keys: bool = False,
    yes: bool,
    allow_danger: bool = False,
    break_lock: bool = False,
) -> bool:
    """`anew`: replaces the cluster even when it is well."""
    settings, losses = stack.settings(), Losses.of(stack)
    hetzner = Hetzner(settings.hcloud_token.get_secret_value())
    # Without outputs, a killed run has made the new keys already.
    new_keys = losses.keys_missing or (new_keys and bool(stack.outputs()))
    anew = anew or new_keys or losses.majority_lost
    to_delete = losses.servers if anew else []
    if to_delete:
        _check_stock(settings, hetzner)
        with before_a_deletion():
            k3s.verify(K3s.read(settings.k3s))
            require_vendors(stack, [CLOUDFLARE])
    elif not (losses.lost or losses.off):
        refuse_during_maintenance(stack)
    _show(stack, settings, losses, to_delete)
    fix = "undo that edit; or, if you mean it: ops rebuild --allow-danger"
    require_consent(dangers_of(stack), allowed=allow_danger, fix=fix)
    if not _agreed(stack, to_delete, yes=yes):
        return False
    if not (anew and break_lock):  # A thief could hold it, and take it again at once.
        break_cluster_lock(stack, force=break_lock)
    break_pulumi_lock(stack, force=break_lock)
    stack.forget()
    if Losses.of(stack) != losses:
        raise OpsError("the servers have changed since the question", "run the same again")
    if anew:  # Without the lock: the cluster that stores it is deleted.
        _give_up_cluster(stack, hetzner, to_delete, new_keys=new_keys)
        _bring_back(stack)
        return True
    with acquire_lock_if_possible(stack, "rebuild"):
        _switch_on(stack, hetzner, losses.off)
        complete_state(stack)
        _bring_back(stack)
    return True


# Before the question


@contextmanager
def before_a_deletion() -> Iterator[None]:
    """For the checks of what a new server needs. Silence counts as a no."""
    try:
        yield
    except NoAnswerError as error:
        raise OpsError(
            f"no server is deleted, because a new one may not work: {error.what}",
            "try again later. If you cannot wait, delete the servers in Hetzner's console, then: "
            "ops rebuild",
        ) from None


def _check_stock(settings: Settings, hetzner: Hetzner) -> None:
    """A server that is sold out could not be created again."""
    cluster = settings.cluster
    wanted = {node.name: (node.server_type, cluster.location_of(node)) for node in cluster.nodes}
    for lack in sold_out(wanted, hetzner.all("server_types")):
        raise OpsError(lack)


def _show(stack: Stack, settings: Settings, losses: Losses, to_delete: Sequence[str]) -> None:
    first = {row: own[:1] for row, own in services.urls(settings.services).items()}
    answers = urls.check(first, expected_statuses(settings.services))
    rows = [
        ("backend", stack.backend()),
        ("stack", f"{stack.name}, with {len(stack.export()['resources'])} resources in its state"),
        ("servers", str(losses)),
        *(("users", f"{a.url}: {a.wrong or a.blocked or 'it answers'}") for a in answers),
        ("to delete", paint(", ".join(to_delete), "red") if to_delete else "nothing"),
    ]
    print(*aligned(rows), sep="\n", flush=True)
    if to_delete and losses.keys_missing:
        print(paint("\nIs this the right backend? If not, stop here: pulumi login", "yellow"))


def _agreed(stack: Stack, to_delete: Sequence[str], *, yes: bool) -> bool:
    if not to_delete:
        return confirmed("Keep what exists, and create what is missing?", yes=yes)
    print("\nUsers get errors for about five minutes, and Redis starts empty. The database stays.")
    if yes and stack.named:
        return True
    if not sys.stdin.isatty():
        what = "servers are deleted only when you type the stack's name"
        raise OpsError(what, f"add --yes --stack {stack.name}")
    return input("To go on, type the stack's name: ").strip() == stack.name


# After the answer


def _switch_on(stack: Stack, hetzner: Hetzner, names: Sequence[str]) -> None:
    for server in hetzner.all("servers"):
        if server["name"] in names:
            stack.changes.append(server["name"])
            hetzner.act("servers", server, "poweron")
    if names:
        print(f"Waiting for {', '.join(names)} to start …", flush=True)
        wait_until(lambda: stack.connect().join_problems(names), _TIMEOUT_SECONDS)


def _give_up_cluster(
    stack: Stack, hetzner: Hetzner, servers: Sequence[str], *, new_keys: bool
) -> None:
    """Deletes the servers. Addresses, network and DNS records stay."""
    with before_a_deletion():
        _find_images(stack, must_answer=bool(servers))
    with variables(HONEYDUE_NEW_KEYS="1"):
        complete_state(stack)
    # First the state: whatever ends this run, nothing uses the old keys again.
    state = stack.export()
    forget(state, SERVER, OBJECTS, *(KEYS if new_keys else ()))
    for entry in state["resources"]:
        if new_keys and entry["type"] == "pulumi:pulumi:Stack":
            entry["outputs"] = {}
    stack.replace_state(state)
    stack.changes.append("the cluster")
    for server in hetzner.all("servers"):
        if server["name"] in servers:
            hetzner.delete("servers", server)
            print(f"{server['name']} is deleted", flush=True)


def forget(state: Exported, *types: str) -> None:
    """Removes resources of these types from the state, and those that are deleted with them."""
    left, lost = [], set()
    for entry in state["resources"]:
        if entry["type"].startswith(types) or entry.get("deletedWith") in lost:
            lost.add(entry["urn"])
        else:
            left.append(entry)
    state["resources"] = left
    drop_dead_links(state)


def _find_images(stack: Stack, *, must_answer: bool) -> None:
    """A lost state does not know the images that run. When the registry has none of them, they are
    built now, and not while users wait. `must_answer`: servers that have them are deleted next."""
    settings = stack.settings()
    known = stack.releases().known_digests(settings)
    needed: digests.Digests = {}
    for builds in by_command(settings).values():
        try:
            with variables(**credentials(settings, builds)), chdir(stack.folder):
                wanted = request(settings, builds, known)
                images = build.main(wanted, must_answer=must_answer)["images"]
        except RegistryError as error:
            raise NoAnswerError(f"the registry does not answer ({error})") from None
        except build.BuildError as error:
            raise OpsError(str(error), "correct that; nothing was deleted") from None
        needed |= {digests.key(row, builds[row]): images[row].partition("@")[2] for row in builds}
    write(stack, {IMAGES: needed or None})


def _bring_back(stack: Stack) -> None:
    """Runs `pulumi up`, and waits until users are served."""
    clock = Clock()

    def note(event: EngineEvent) -> None:
        if (
            event.diagnostic_event
            and "preDeploy of" in event.diagnostic_event.message
            and event.diagnostic_event.ephemeral
        ):
            clock.say_once("preDeploy")
        step = event.resource_pre_event.metadata if event.resource_pre_event else None
        if step and step.op.value != "same":
            for begins, phase in _PHASES.items():
                if f"{step.type} {step.urn.rpartition('::')[2]}".startswith(begins):
                    clock.say_once(phase)

    print(f"Pulumi's own text goes to {stack.log}", flush=True)
    try:
        stack.up(message="rebuild", on_event=note, quiet=True)
    except UpdateError as error:
        raise OpsError(error.what, error.fix or "ops status") from None
    clock.say_once("the public URLs")
    answers = urls.check_outputs(stack.outputs(), timeout=_TIMEOUT_SECONDS)
    print(url_table(answers))
    unhealthy = stack.connect().join_problems(stack.outputs()["nodes"])
    if left := unhealthy + [f"{answer.url}: {answer.wrong}" for answer in answers if answer.wrong]:
        raise OpsError("; ".join(left), "ops status")
    clock.say_once("production serves again", "green")
