"""Pulumi's state after a killed run, or when it is lost.

Pulumi writes a new resource into its state when the vendor has answered. Without that answer the
resource exists and is billed, and every later `up` fails because its name is taken. So this looks
at each vendor for what the program would create, and adds to the state what exists already.
"""

from __future__ import annotations

import json
import uuid
from collections.abc import Collection, Iterator, Mapping
from typing import Any, Final

from honeydue.clients.state import SECRET
from honeydue.config.changes import Change, applied, short_name
from honeydue.errors import OpsError
from honeydue.release import store
from honeydue.release.history import Revision, signature
from ops.pulumi.backend import Exported
from ops.pulumi.stack import Stack
from ops.terminal import say
from ops.vendors.inventory import VENDORS, Existing, Vendors

Resource = dict[str, Any]
"""An entry of the state."""
Resources = dict[str, Resource]
"""Entries by their URNs."""
DEPLOYMENT: Final = "kubernetes:apps/v1:Deployment"
_NOT_IDENTIFYING: Final = {"userData", "content"}
"""A server is found without its new keys, and a DNS record without its new address."""
TOKENS: Final = {
    "pulumi:providers:hcloud": ("token", "honeydue:hcloudToken"),
    "pulumi:providers:cloudflare": ("apiToken", "honeydue:cloudflareToken"),
}
"""A provider's input with its token, and the setting that it comes from."""


def complete_state(stack: Stack) -> None:
    """Makes the state what the vendors have, and changes nothing there. It can be killed at any
    moment and run again. A vendor is needed only for what is created or was interrupted there."""
    print("Comparing Pulumi's state with Hetzner and Cloudflare …", flush=True)
    vendors = Vendors(stack)
    state = stack.backend.export()
    interrupted = _interrupted(state)
    unavailable = vendors.unavailable()
    for prefix, error in unavailable.items():
        if any(type_.startswith(prefix) for type_ in pending_types(state)):
            raise error
        say(f"{error.what}. Its part of the state stays as it is.", "yellow")
    asked = tuple(prefix for prefix in VENDORS if prefix not in unavailable)
    _refresh(stack, state, asked)
    # Some resources are found only by the id of an earlier one, so this takes several rounds.
    while True:
        planned = {entry["urn"]: entry for entry in stack.engine.planned()}
        state = stack.backend.export()
        lost = list(_lost(planned, interrupted, vendors, state))
        if not lost:
            return
        print("Added to the state:", ", ".join(sorted(map(_name, lost))), flush=True)
        for resource in (*_parents(planned), *lost):
            put(state, resource)
        drop_dead_links(state)
        _refresh(stack, state, asked)


def pending_types(state: Mapping[str, Any] | None) -> list[str]:
    """The types of the resources that a run of Pulumi is changing, or was when it was killed."""
    operations = (state or {}).get("pending_operations") or ()
    return [pending["resource"]["type"] for pending in operations]


def _interrupted(state: Exported) -> Resources:
    """The creations that a killed run had begun, with the settings of that run."""
    begun = [
        pending
        for pending in state.get("pending_operations") or ()
        if pending["type"] == "creating"
    ]
    return {pending["resource"]["urn"]: pending["resource"] for pending in begun}


def _lost(
    planned: Resources, interrupted: Resources, vendors: Vendors, state: Exported
) -> Iterator[Resource]:
    """Resources that the vendor has and the state lacks, each with the vendor's id."""
    known = {(entry["type"], entry.get("id")) for entry in state["resources"]}
    complete = {
        urn: {**entry, "inputs": entry["inputs"] | dict.fromkeys(unknown, "unknown")}
        for urn, entry in planned.items()
        if (unknown := _unknown_inputs(entry, planned)) <= _NOT_IDENTIFYING
    }
    for resource in (complete | interrupted).values():
        existing = vendors.find(resource)
        if existing and (resource["type"], existing.id) not in known:
            if existing.lacks:
                raise _somebody_elses(resource, existing)
            yield {**resource, "id": existing.id}


def _unknown_inputs(resource: Resource, planned: Collection[str]) -> set[str]:
    """Return the inputs that come from a resource that does not exist yet."""
    sources = resource.get("propertyDependencies") or {}
    return {name for name, urns in sources.items() if any(urn in planned for urn in urns)}


def _parents(planned: Resources) -> Iterator[Resource]:
    """Components and providers exist in the state alone, and the entry of each resource names its
    own. They are missing when the state is lost."""
    for resource in planned.values():
        is_provider = resource["type"].startswith("pulumi:providers:")
        if not resource["custom"]:
            yield resource
        elif is_provider and not _unknown_inputs(resource, planned):
            yield {**resource, "id": str(uuid.uuid4())}


def _somebody_elses(resource: Resource, existing: Existing) -> OpsError:
    kind = resource["type"].rpartition(":")[2]
    return OpsError(
        f"{kind} {_name(resource)} cannot be created: {existing.id} has that name already, and "
        f"without the {existing.lacks} it is not this stack's",
        "rename or delete it at its vendor; if it is this stack's after all, add what it lacks. "
        "Then run this again",
    )


def _name(resource: Resource) -> str:
    return str(resource["urn"].rpartition("::")[2])


def put(state: Exported, resource: Resource) -> None:
    """Adds an entry, with its inputs as outputs. `refresh` reads the rest."""
    entry = {**resource, "outputs": {**resource["inputs"], "id": resource.get("id")}}
    resources = state["resources"]
    provider = str(resource.get("provider")).rpartition("::")[0]  # a planned one has no id yet
    for candidate in resources:
        if candidate["urn"] == provider:
            entry["provider"] = f"{provider}::{candidate['id']}"
    for place, old in enumerate(resources):
        if old["urn"] == entry["urn"] and not old.get("delete"):
            # It was being replaced: the old one is deleted already, or `up` deletes it.
            if old.get("pendingReplacement"):
                resources[place] = entry
            else:
                old["delete"] = True
                resources.insert(place, entry)
            return
    resources.append(entry)


def note_applied(stack: Stack, change: Change) -> None:
    """Record an infrastructure change that was made without `up`, so that a rollback keeps it."""
    stack.forget()
    before = stack.releases().infrastructure
    after = applied(before, change)
    # An import drops pending operations.
    if not before or after == before or pending_types(stack.backend.state()):
        return
    state = stack.backend.export()
    for entry in state["resources"]:
        if entry["urn"].endswith(f"{store.STASH}::infrastructure"):
            for values in (entry["inputs"], entry["outputs"]):
                values["input"] = _secret(json.dumps(after, sort_keys=True))
        elif entry["type"] == store.ARCHIVE:
            entry["outputs"] = _history_with(stack, change)
    stack.backend.replace_state(state)


def _history_with(stack: Stack, change: Change) -> dict[str, Any]:
    history = stack.releases()
    revision = Revision(
        number=history.next_number,
        action="infrastructure",
        status="pending",
        changed=tuple(map(short_name, change)),
        **signature(),
    )
    sequence = store.next_sequence(stack.backend.state()["resources"])
    encoded = store.encode(history.appended(revision).succeeded(), sequence)
    return {**encoded, "releases": _secret(encoded["releases"])}


def forget(state: Exported, *types: str, names: Collection[str] = ()) -> None:
    """Remove resources by type prefix or name, and those that are deleted with them."""
    removed = set()
    for entry in state["resources"]:
        is_named = any(entry["urn"].endswith(f":{name}") for name in names)
        if is_named or entry["type"].startswith(types) or entry.get("deletedWith") in removed:
            removed.add(entry["urn"])
    state["resources"] = [entry for entry in state["resources"] if entry["urn"] not in removed]
    drop_dead_links(state)


def drop_dead_links(state: Exported) -> None:
    """Pulumi refuses a resource that depends on one that is not before it. The next `up` writes
    down the dependencies again."""
    before: set[str] = set()
    for entry in state["resources"]:
        entry["dependencies"] = [urn for urn in entry.get("dependencies") or [] if urn in before]
        entry["propertyDependencies"] = {
            name: [urn for urn in urns if urn in before]
            for name, urns in (entry.get("propertyDependencies") or {}).items()
        }
        if entry.get("deletedWith") not in before:
            entry.pop("deletedWith", None)
        before.add(entry["urn"])


def _refresh(stack: Stack, state: Exported, vendors: tuple[str, ...]) -> None:
    """Makes `state` the stack's, and reads into it what the vendors have. What is in the cluster is
    left out, because the cluster may not answer.

    `pulumi refresh` asks with the tokens in the state. These can be revoked by now, so those of the
    settings take their place.
    """
    settings = stack.settings.decrypted()
    for provider in state["resources"]:
        if provider["type"] in TOKENS:
            name, setting = TOKENS[provider["type"]]
            for values in (provider["inputs"], provider["outputs"]):
                values[name] = _secret(settings[setting])
    if state["resources"]:
        stack.backend.replace_state(state)
    at_vendors = [entry["urn"] for entry in state["resources"] if entry["type"].startswith(vendors)]
    if at_vendors:
        stack.engine.refresh(urns=at_vendors, quiet=True)


def _secret(text: str) -> dict[str, str]:
    """Marks a value as a secret, so that `pulumi stack import` encrypts it."""
    return {**SECRET, "plaintext": json.dumps(text)}
