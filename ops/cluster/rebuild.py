"""The steps of a rebuild, for `ops rebuild` and for the only manager's `ops nodes replace`."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Sequence
from contextlib import chdir, contextmanager
from dataclasses import dataclass
from typing import Final

from pulumi.automation.events import EngineEvent

from honeydue.clients.hetzner import Hetzner
from honeydue.clients.registry import RegistryError
from honeydue.clients.waiting import wait_until
from honeydue.config import mode
from honeydue.config.changes import IMAGES
from honeydue.config.images import Digests
from honeydue.config.settings import Settings
from honeydue.errors import NoAnswerError, OpsError
from honeydue.hetzner.check_plan import sold_out
from honeydue.images import build
from honeydue.images.images import by_command, credentials, request
from honeydue.k3s.releases import K3s
from honeydue.release import smoke_test
from honeydue.release.dangers import dangers
from ops.cluster.consent import Live, require_consent
from ops.cluster.lock import acquire_lock_if_possible, break_cluster_lock, break_pulumi_lock
from ops.cluster.losses import KEYS, Losses
from ops.cluster.maintenance import refuse_during_maintenance
from ops.pulumi.backend import Exported
from ops.pulumi.engine import variables
from ops.pulumi.failures import UpdateError
from ops.pulumi.stack import Stack
from ops.terminal import Clock, aligned, confirmed, paint, say, url_table, waiting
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


@dataclass(frozen=True)
class Rebuild:
    """`anew`: the cluster is given up. `new_keys`: so are its keys."""

    stack: Stack
    settings: Settings
    losses: Losses
    anew: bool
    new_keys: bool

    @staticmethod
    def of(stack: Stack, *, anew: bool = False, new_keys: bool = False) -> Rebuild:
        """Decide by what is lost. `anew` replaces the cluster even when it is well."""
        settings = stack.settings.checked()
        losses = Losses.of(stack)
        # Without outputs, a killed run has made the new keys already.
        new_keys = losses.keys_missing or (new_keys and bool(stack.outputs()))
        return Rebuild(stack, settings, losses, anew or new_keys or losses.majority_lost, new_keys)

    @property
    def to_delete(self) -> Sequence[str]:
        return self.losses.servers if self.anew else []

    def confirm(self, *, yes: bool, allow_danger: bool = False) -> bool:
        """Check that it can work, show it, and ask. Nothing is changed. Raises OpsError."""
        if self.to_delete:
            _check_stock(self.settings, self.stack.settings.hetzner())
            with before_a_deletion():
                k3s.verify(K3s.read(self.settings.k3s))
                require_vendors(self.stack, [CLOUDFLARE])
        elif not (self.losses.lost or self.losses.off):
            refuse_during_maintenance(self.stack)
        _show(self.stack, self.settings, self.losses, self.to_delete)
        fix = "undo that edit; or, if you mean it: ops rebuild --allow-danger"
        live = Live.of(self.stack)
        for drift in live.drifts if self.anew else ():
            say(f"The new cluster will not have the manual change to {drift.name}.", "yellow")
        plan = (Live(live.history) if self.anew else live).plan(self.stack, "rebuild")
        require_consent(dangers(plan), allowed=allow_danger, fix=fix)
        return _agreed(self.stack, self.to_delete, yes=yes)

    def carry_out(self, *, break_lock: bool) -> None:
        """Return when users are served. Raises OpsError."""
        stack = self.stack
        if not (self.anew and break_lock):  # A thief could hold it, and take it again at once.
            break_cluster_lock(stack, force=break_lock)
        break_pulumi_lock(stack, force=break_lock)
        stack.forget()
        if Losses.of(stack) != self.losses:
            raise OpsError("the servers have changed since the question", "run the same again")
        if self.anew:  # Without the lock: the cluster that stores it is deleted.
            _give_up_cluster(stack, self.to_delete, new_keys=self.new_keys)
            _bring_back(stack)
            return
        with acquire_lock_if_possible(stack, "rebuild"):
            _switch_on(stack, self.losses.off)
            complete_state(stack)
            _bring_back(stack)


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
    answers = smoke_test.check_urls(settings.services)
    rows = [
        ("backend", stack.backend.url()),
        (
            "stack",
            f"{stack.name}, with {len(stack.backend.export()['resources'])} resources in its state",
        ),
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


def _switch_on(stack: Stack, names: Sequence[str]) -> None:
    hetzner = stack.settings.hetzner()
    for server in hetzner.all("servers"):
        if server["name"] in names:
            stack.changes.append(server["name"])
            hetzner.act("servers", server, "poweron")
    if names:
        print(f"Waiting for {', '.join(names)} to start …", flush=True)
        wait_until(lambda: stack.connect().join_problems(names), _TIMEOUT_SECONDS)


def _give_up_cluster(stack: Stack, servers: Sequence[str], *, new_keys: bool) -> None:
    """Deletes the servers. Addresses, network and DNS records stay."""
    with before_a_deletion():
        _find_images(stack, must_answer=bool(servers))
    with variables(HONEYDUE_NEW_KEYS="1"):
        complete_state(stack)
    # First the state: whatever ends this run, nothing uses the old keys again.
    state = stack.backend.export()
    forget(state, SERVER, OBJECTS, *(KEYS if new_keys else ()))
    for entry in state["resources"]:
        if new_keys and entry["type"] == "pulumi:pulumi:Stack":
            entry["outputs"] = {}
    stack.backend.replace_state(state)
    stack.changes.append("the cluster")
    hetzner = stack.settings.hetzner()
    for server in hetzner.all("servers"):
        if server["name"] in servers:
            hetzner.delete("servers", server)
            print(f"{server['name']} is deleted", flush=True)


def forget(state: Exported, *types: str) -> None:
    """Removes resources of these types from the state, and those that are deleted with them."""
    left = []
    lost = set()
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
    settings = stack.settings.checked()
    known = stack.releases().known_digests(settings)
    needed: Digests = {}
    for builds in by_command(settings).values():
        try:
            with variables(**credentials(settings, builds)), chdir(stack.folder):
                wanted = request(settings, builds, known)
                images = build.main(wanted, must_answer=must_answer)["images"]
        except RegistryError as error:
            raise NoAnswerError(f"the registry does not answer ({error})") from None
        except build.BuildError as error:
            raise OpsError(str(error), "correct that; nothing was deleted") from None
        needed |= {builds[row].key(row): images[row].partition("@")[2] for row in builds}
    stack.settings.write({IMAGES: needed or None})


def _bring_back(stack: Stack) -> None:
    """Runs `pulumi up`, and waits until users are served."""
    clock = Clock()

    def note(event: EngineEvent) -> None:
        for phase in _phases_in(event):
            clock.say_once(phase)
            describe(phase)

    say(f"Pulumi's own text goes to {stack.engine.log}")
    try:
        with (
            waiting("Pulumi compares the settings with its state") as describe,
            variables(**{mode.COMMAND: "rebuild"}),
        ):
            stack.engine.up(message="rebuild", on_event=note, quiet=True)
    except UpdateError as error:
        raise OpsError(error.what, error.fix or "ops status") from None
    clock.say_once("the public URLs")
    answers = smoke_test.check_urls(stack.settings.table, timeout=_TIMEOUT_SECONDS)
    print(url_table(answers))
    unhealthy = stack.connect().join_problems(stack.outputs()["nodes"])
    if left := unhealthy + [f"{answer.url}: {answer.wrong}" for answer in answers if answer.wrong]:
        raise OpsError("; ".join(left), "ops status")
    clock.say_once("production serves again", "green")


def _phases_in(event: EngineEvent) -> Iterator[str]:
    diagnostic = event.diagnostic_event
    if diagnostic and diagnostic.ephemeral and "preDeploy of" in diagnostic.message:
        yield "preDeploy"
    step = event.resource_pre_event.metadata if event.resource_pre_event else None
    if step and step.op.value != "same":
        resource = f"{step.type} {step.urn.rpartition('::')[2]}"
        yield from (phase for begins, phase in _PHASES.items() if resource.startswith(begins))
