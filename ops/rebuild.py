"""`python -m ops rebuild`: whatever was lost, production serves again.

What lives is kept, and `pulumi up` creates the rest, with the old addresses. When the cluster's
keys are lost, or somebody else may know them, its servers are deleted, and a new cluster gets new
keys. Killed at any step, the same command goes on.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Sequence
from typing import Annotated, Final

import typer
from pulumi.automation.events import EngineEvent

from honeydue import build
from honeydue.errors import OpsError
from honeydue.hetzner.plan import sold_out
from honeydue.release import build_environment, wanted
from honeydue.settings import parse
from ops.common import urls
from ops.common.cluster import Cluster, is_true, name_of
from ops.common.command import Commands, Here, Yes
from ops.common.maintenance import refuse_second, unfinished
from ops.common.operation import unlock
from ops.common.rollout import DEPLOYMENT, Rollout
from ops.common.settings import IMAGES, write
from ops.common.stack import Exported, Stack, UpdateError, variables
from ops.common.state import VENDORS, complete_state, drop_dead_links
from ops.common.terminal import confirmed, paint, table
from ops.common.vendors import Vendors, hetzner

SERVER: Final = "hcloud:index/server:Server"
KEYS: Final = ("tls:", "random:")
OBJECTS: Final = "kubernetes:"
"""Types of resources, or how they begin."""
_PATIENCE: Final = 300.0  # seconds for the final URLs: Traefik is as new as the cluster
_PHASES: Final = {  # by the resource whose change begins it
    SERVER: "new servers",
    "pulumi:providers:kubernetes": "the cluster answers",
    OBJECTS: "the cluster's objects",
    f"{DEPLOYMENT} workloads-": "the services",
}


app = Commands()


@app.add
def rebuild(
    stack: Here,
    *,
    new_keys: Annotated[
        bool, typer.Option("--new-keys", help="Somebody else may know the cluster's keys.")
    ] = False,
    yes: Yes = False,
) -> bool:
    """Bring production back after a disaster: keep what lives, create the rest."""
    if not unlock(stack, yes=yes):
        return False
    stack.create()
    begin = _replace_cluster if _needs_new_keys(stack, asked=new_keys) else _keep_cluster
    if not begin(stack, yes=yes):
        return False
    clock = Clock()
    _up(stack, clock)
    _wait_for_users(stack, clock)
    return True


def _needs_new_keys(stack: Stack, *, asked: bool) -> bool:
    if not any(each["type"].startswith(KEYS) for each in stack.export()["resources"]):
        print("Pulumi's state is lost, and with it the cluster's keys.")
        return True
    # `_replace_cluster` removes the outputs, and a complete `up` writes them again.
    if asked and not stack.outputs():
        print("The keys are new already. This goes on with them.")
    return asked and bool(stack.outputs())


def _servers(stack: Stack) -> list[str]:
    return Vendors(stack.config(secrets=True)).servers(stack.name)


# The cluster stays


def _keep_cluster(stack: Stack, *, yes: bool) -> bool:
    servers = _servers(stack)
    if servers and stack.outputs():
        _must_answer(stack, servers)
    complete_state(stack)
    print(f"Hetzner has {', '.join(servers) or 'no server'} of the stack {stack.name}.")
    if not confirmed("Keep what exists, and create what is missing?", yes=yes):
        return False
    if not servers:
        # Pulumi's own way, PULUMI_K8S_DELETE_UNREACHABLE, also forgets a cluster that is only
        # switched off.
        state = stack.export()
        forget(state, OBJECTS)
        stack.replace_state(state)
    return True


def _must_answer(stack: Stack, servers: Sequence[str]) -> None:
    """Lost servers are created again when the others tell that they live."""
    try:
        with Cluster.open(stack) as cluster:
            plan = unfinished(cluster)
            for node in cluster.get("nodes")["Node"]:
                name = name_of(node)
                if name in servers and not is_true(node, "Ready"):
                    print(f"{name} exists and is not Ready: python -m ops nodes replace {name}")
    except OpsError as silent:
        raise OpsError(
            f"{', '.join(servers)} exist, and their cluster does not answer: {silent.what}",
            f"{silent.fix}\n    If it is lost for good: python -m ops rebuild --new-keys",
        ) from None
    if plan and plan.steps.keys() <= {*servers}:  # no server is lost: one is being set up again
        refuse_second(plan)


def forget(state: Exported, *types: str) -> None:
    """Removes resources of these types from the state, and those that are deleted with them."""
    left, lost = [], set()
    for each in state["resources"]:
        if each["type"].startswith(types) or each.get("deletedWith") in lost:
            lost.add(each["urn"])
        else:
            left.append(each)
    state["resources"] = left
    drop_dead_links(state)


# A new cluster


def _replace_cluster(stack: Stack, *, yes: bool) -> bool:
    """Deletes the servers. Addresses, network and DNS records stay."""
    with variables(HONEYDUE_NEW_KEYS="1"):
        complete_state(stack)
    _ask_for_stock(stack)
    _find_images(stack)
    state, servers = stack.export(), _servers(stack)
    _show(state, servers)
    question = f"Delete {', '.join(servers)}, and create" if servers else "Create"
    question += " a new cluster with new keys?\nUsers get errors for about five minutes."
    if not confirmed(question, yes=yes):
        return False
    # First the state: whatever ends this run, nothing uses the old keys again.
    forget(state, SERVER, *KEYS, OBJECTS)
    for each in state["resources"]:
        if each["type"] == "pulumi:pulumi:Stack":
            each["outputs"] = {}
    stack.replace_state(state)
    _delete(stack, servers)
    return True


def _ask_for_stock(stack: Stack) -> None:
    """A server that is sold out could not be created again."""
    with hetzner(stack.config(secrets=True)["honeydue:hcloudToken"]) as client:
        servers = {
            server["name"]: (server["server_type"]["name"], server["location"]["name"])
            for server in client.all("servers", label_selector=f"stack={stack.name}")
        }
        types = client.all("server_types")
    for lack in sold_out(servers, types):
        what, _, fix = lack.partition("\n  fix: ")
        raise OpsError(what, f"{fix}; then run this again")


def _find_images(stack: Stack) -> None:
    """A lost state does not know the images that run. When the registry has none of them, they are
    built now, and not while users wait."""
    settings = parse(stack.name, stack.config(secrets=True))
    try:
        with variables(**build_environment(settings)):
            images = build.main(*wanted(settings))["images"]
    except build.Failed as error:
        raise OpsError(str(error), "correct that; nothing was deleted") from None
    digests = {service: image.partition("@")[2] for service, image in images.items()}
    write(stack, {IMAGES: {"commit": settings.release, "build": settings.build, **digests}})


def _show(state: Exported, servers: Sequence[str]) -> None:
    """What Hetzner and Cloudflare have of this stack."""
    kinds = Counter(
        each["type"].rpartition(":")[2]
        for each in state["resources"]
        if each["type"].startswith(VENDORS) and each["type"] != SERVER
    )
    rows = [(kind, str(count), "stays") for kind, count in kinds.items()]
    rows += [("Server", name, "is deleted") for name in servers]
    print(table(("Hetzner and Cloudflare have", "", ""), rows))


def _delete(stack: Stack, servers: Sequence[str]) -> None:
    with hetzner(stack.config(secrets=True)["honeydue:hcloudToken"]) as client:
        for name in servers:
            if server := client.named("servers", name):
                client.delete("servers", server)
                print(f"{name} is deleted")


# Until users are served


class Clock:
    """Prints each phase as it begins, with the minutes since the start."""

    def __init__(self) -> None:
        self._start = time.monotonic()
        self._said: set[str] = set()

    def say(self, phase: str) -> None:
        minutes, seconds = divmod(round(time.monotonic() - self._start), 60)
        print(f"{minutes:3}:{seconds:02}  {phase}", flush=True)

    def note(self, event: EngineEvent) -> None:
        """The phases of `pulumi up`."""
        step = event.resource_pre_event.metadata if event.resource_pre_event else None
        if step is None or step.op.value == "same":
            return
        changed = f"{step.type} {step.urn.rpartition('::')[2]}"
        for begins, phase in _PHASES.items():
            if changed.startswith(begins) and phase not in self._said:
                self._said.add(phase)
                self.say(phase)


def _up(stack: Stack, clock: Clock) -> None:
    with Rollout(stack) as rollout:

        def note(event: EngineEvent) -> None:
            rollout.note(event)
            clock.note(event)

        try:
            stack.up(message="rebuild", on_event=note, quiet=True)
        except UpdateError as error:
            for urn, text in error.errors:
                print(paint(f"  {urn.rpartition('::')[2]}: {text}", "red"))
            raise OpsError(error.what, "fix that. Then: python -m ops rebuild") from None


def _wait_for_users(stack: Stack, clock: Clock) -> None:
    clock.say("the final URLs")
    answers = urls.check(stack.outputs()["urls"], patience=_PATIENCE)
    print(urls.as_table(answers))
    for answer in answers:
        if answer.wrong:
            raise OpsError(f"{answer.url}: {answer.wrong}", answer.fix)
    clock.say(paint("production serves again", "green"))
