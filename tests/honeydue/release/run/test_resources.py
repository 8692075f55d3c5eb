"""Which drifted objects Pulumi may update."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pulumi
import pytest
from pulumi_kubernetes.apps import v1 as apps
from pulumi_kubernetes.core import v1 as core

from honeydue.clients.pulumi.internals import Declaration, amend_all
from honeydue.production.stages import Stages
from honeydue.release.run.resources import Resources
from tests.support.recording import record
from tests.support.releases import FIRST, after, edited, scaled


@pytest.mark.parametrize(
    ("edits", "frozen"), [({"operator.sshCidrs": []}, {"worker"}), ({"release": "bbbbbbb"}, set())]
)
def test_a_stopped_worker_stays_stopped_unless_the_run_deploys(
    edits: dict[str, Any], frozen: set[str]
) -> None:
    urn = "urn:pulumi:prod::honeydue::kubernetes:apps/v1:Deployment::worker"
    production = replace(after({}), drifts=(replace(scaled("worker", 0), urn=urn),))

    def program() -> None:
        Resources(production.plan(edited(FIRST, edits)), Stages())
        for name in ("api", "worker"):
            apps.Deployment(name, spec={"selector": {}, "template": {}})

    assert {item.name for item in record(program) if item.ignore_changes == ("*",)} == frozen


@pytest.mark.parametrize("is_refreshed", [True, False])
def test_a_refresh_does_not_let_an_update_revert_a_manual_change(is_refreshed: bool) -> None:
    urn = "urn:pulumi:prod::honeydue::kubernetes:core/v1:Service::api"
    drift = replace(scaled("api", 0), kind="Service", urn=urn, is_refreshed=is_refreshed)

    def program() -> None:
        Resources(replace(after({}), drifts=(drift,)).plan(FIRST), Stages())
        core.Service("api")

    assert (record(program).named("api").ignore_changes == ("*",)) == is_refreshed


@pytest.mark.parametrize("is_updated", [True, False])
def test_an_update_that_was_already_live_is_not_reverted_as_drift(is_updated: bool) -> None:
    """After a refresh, the state has the live object's version, and such an update keeps it."""
    type_ = "kubernetes:apps/v1:Deployment"
    urn = f"urn:pulumi:prod::honeydue::pulumi:pulumi:Stack${type_}::worker"
    production = replace(after({}), drifts=(replace(scaled("worker", 0), urn=urn),))
    outputs = {"metadata": {"resourceVersion": "7"}}
    collected: list[Resources] = []

    def update(args: Declaration) -> None:
        for hook in getattr(args.opts.hooks, "before_update", ()):
            hook(pulumi.ResourceHookArgs(urn, "worker", args.name, type_))

    def program() -> None:
        plan = production.plan(edited(FIRST, {"release": "bbbbbbb"}))
        collected.append(Resources(plan, Stages()))
        if is_updated:
            amend_all(update)
        apps.Deployment("worker", spec={"selector": {}, "template": {}})

    record(program, stack="prod", outputs=lambda _: outputs)
    assert collected[0].written == ({urn} if is_updated else set())
