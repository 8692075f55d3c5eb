"""Test which replacements are refused. tests/e2e/test_releases.py has the real engine."""

from __future__ import annotations

from typing import Any

import pulumi
import pytest
from lightkube.resources.core_v1 import ConfigMap
from pulumi_kubernetes.core import v1 as core

from honeydue.clients.pulumi.internals import Declaration, amend_all
from honeydue.clients.pulumi.state import State
from honeydue.errors import OpsError
from honeydue.release.drift.detection import Drift
from honeydue.release.preflight.replacement import refuse_a_rename, refuse_replacements
from tests.support.fake_api import FakeApi
from tests.support.fake_pulumi import resource
from tests.support.recording import Recording, record

METADATA: Any = {"name": "texts", "namespace": "honeydue"}
OLD = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": METADATA}
ENTRY = resource("kubernetes:core/v1:ConfigMap", "texts", OLD)
EDITED = OLD | {"data": {"new": "text"}}


def create(
    new: Any = OLD,
    *,
    preview: bool = False,
    exists: bool = True,
    was_missing: bool = False,
    entry: Any = ENTRY,
) -> Recording:
    """Call the object's hooks, as the engine does before it creates a replacement."""
    cluster = FakeApi()
    if exists:
        cluster.add(ConfigMap, "texts")
    drifts = [Drift("ConfigMap", "", OLD, {}, urn=entry["urn"])] if was_missing else []

    def call_hooks(args: Declaration) -> None:
        step = pulumi.ResourceHookArgs(ENTRY["urn"], "", args.name, args.type_, new_inputs=new)
        for hook in getattr(args.opts.hooks, "before_create", None) or ():
            pulumi.Output.from_input(hook(step))

    def program() -> None:
        refuse_replacements(pulumi.Output.from_input(cluster), State([entry]), drifts)
        amend_all(call_hooks)
        core.ConfigMap("texts", metadata=METADATA)

    return record(program, preview=preview)


@pytest.mark.parametrize(("new", "preview"), [(OLD, True), (OLD, False), (EDITED, False)])
def test_an_existing_object_is_not_replaced_under_its_own_name(new: Any, preview: bool) -> None:
    with pytest.raises(OpsError, match="ConfigMap texts cannot be replaced"):
        create(new, preview=preview)


def test_an_edit_that_the_provider_applies_by_deleting_first_is_not_refused() -> None:
    create(EDITED, preview=True)
    create(EDITED, exists=False)


def test_an_object_with_a_new_name_is_created_before_the_old_one_is_deleted() -> None:
    renamed = OLD | {"metadata": METADATA | {"name": "texts-2"}}
    assert not create(renamed).named("texts").delete_before_replace


def test_a_missing_object_is_not_deleted_after_it_was_created_again() -> None:
    assert create(was_missing=True).named("texts").delete_before_replace


@pytest.mark.parametrize("preview", [True, False])
@pytest.mark.parametrize("exists", [True, False])
@pytest.mark.parametrize("part", ["texts", "Component"])
def test_an_object_is_not_adopted_under_a_new_name_or_parent(
    part: str, exists: bool, preview: bool
) -> None:
    entry = ENTRY | {"urn": ENTRY["urn"].replace(part, "earlier")}
    new = OLD | {"metadata": METADATA | {"annotations": {"hash": pulumi.UNKNOWN}}}
    with pytest.raises(OpsError, match=r"(?s)ConfigMap texts has a new name.*earlier.*alias"):
        create(new, entry=entry, preview=preview, exists=exists, was_missing=not exists)


@pytest.mark.parametrize(
    "difference",
    [
        {"retainOnDelete": True},
        {"type": "kubernetes:core/v1:Secret"},
        {"inputs": {"metadata": METADATA | {"namespace": "other"}}},
    ],
)
def test_an_entry_whose_removal_keeps_the_object_is_no_obstacle(difference: Any) -> None:
    create(entry=ENTRY | {"urn": f"{ENTRY['urn']}-earlier"} | difference)


@pytest.mark.parametrize(
    ("stack", "cluster", "fix"),
    [("live", "honeydue", "rename --stack live prod$"), ("prod", "shop", "cluster.name honeydue$")],
)
def test_a_rename_is_refused_with_the_command_that_undoes_it(
    stack: str, cluster: str, fix: str
) -> None:
    labels = {"stack": "prod", "cluster": "honeydue"}
    state = [resource("hcloud:index/network:Network", "network", {"labels": labels})]
    refuse_a_rename(state, "prod", {})
    with pytest.raises(OpsError, match=fix):
        refuse_a_rename(state, stack, {"honeydue:cluster": {"name": cluster}})
