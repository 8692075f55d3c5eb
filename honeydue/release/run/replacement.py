"""Refuses the runs that would replace a Kubernetes object by one of the same name.

The provider adopts existing objects. Pulumi would "create" the replacement by adopting the object,
then delete "the old one", and report success.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping, Sequence

import pulumi

from honeydue import suggest
from honeydue.clients.kubernetes.client import name_in
from honeydue.clients.kubernetes.cluster import Cluster
from honeydue.clients.pulumi.internals import Amendment, Declaration, amend_all, value_of
from honeydue.clients.pulumi.state import Entry, State
from honeydue.config import stacks
from honeydue.config.changes import Config, value
from honeydue.errors import OpsError
from honeydue.release.drift import detection


def refuse_a_rename(resources: Iterable[Entry], stack: str, config: Config) -> None:
    """Raise OpsError if the stack or its cluster has a new name, which would replace every object.

    The old names are in the labels of our Hetzner resources.
    """
    inputs = {entry["type"]: entry.get("inputs") or {} for entry in resources}
    labels = inputs.get("hcloud:index/network:Network", {}).get("labels") or {}
    cluster = value(config, "honeydue:cluster.name") or stacks.cluster(stack)
    why = "because that would delete everything in the cluster. Nothing was changed"
    if labels.get("stack", stack) != stack:
        undo = f"stack rename --stack {suggest.full_name(stack)} {labels['stack']}"
        what = f"the stack {labels['stack']} cannot be renamed to {stack}, {why}"
        raise OpsError(what, suggest.pulumi(undo))
    if labels.get("cluster", cluster) != cluster:
        undo = suggest.pulumi(f"config set --path honeydue:cluster.name {labels['cluster']}")
        what = f"honeydue:cluster.name cannot be changed to {cluster}, {why}"
        raise OpsError(what, f"restore the nodes' names if you changed them, then: {undo}")


class ReplacementGuard:
    """Adds a `before_create` hook to each Kubernetes object that is declared from now on.

    `protect` would also keep a removed service, and a `before_delete` hook would block a destroy.
    """

    def __init__(
        self, api: pulumi.Output[Cluster], previous: State, drifts: Sequence[detection.Drift]
    ) -> None:
        self._api = api
        self._missing = {drift.urn for drift in drifts if not drift.live}
        # Replacing a retained object deletes nothing.
        self._entries = {
            (entry["type"], entry["urn"].split("::", 3)[3]): entry
            for entry in previous.objects
            if not (entry.get("retainOnDelete") or entry.get("pendingReplacement"))
        }
        options = pulumi.ResourceHookOptions(on_dry_run=True)
        self._hook = pulumi.ResourceHook("keep", self._refuse, options)
        amend_all(self._guard)

    def _guard(self, args: Declaration) -> Amendment | None:
        if not (entry := self._entries.get((args.type_, args.name))):
            return None
        options = pulumi.ResourceOptions(
            hooks=pulumi.ResourceHookBinding(before_create=[self._hook])
        )
        if entry["urn"] in self._missing:
            metadata = args.props.get("metadata")
            if not isinstance(metadata, Mapping) or metadata.get("name") != name_in(
                entry["inputs"]
            ):
                return None
            # `--refresh` must be able to create it, and `--replace` must not delete it afterwards.
            options = pulumi.ResourceOptions(delete_before_replace=True)
        return Amendment(args.props, args.opts.merge(options))

    async def _refuse(self, args: pulumi.ResourceHookArgs) -> None:
        old, new = self._entries[args.type, args.name]["inputs"], await value_of(args.new_inputs)
        # For some edits, the provider deletes the object first. A preview cannot see that.
        if pulumi.runtime.is_dry_run() and new != old:
            return
        if any(
            new["metadata"].get(key) != old["metadata"].get(key) for key in ("name", "namespace")
        ):
            return
        cluster = await value_of(self._api)
        if not cluster or not await asyncio.to_thread(detection.exists, cluster, old):
            return
        fix = f"to reset it to your settings: {suggest.ops('repair')}"
        if ":Workloads$" in args.urn and old["kind"] == "Deployment":
            fix = f"to restart it without downtime: {suggest.ops('restart', name_in(old))}"
        what = f"{old['kind']} {name_in(old)} cannot be replaced, because Pulumi would delete it"
        raise OpsError(what, fix)
