"""The plan of `ops nodes`: an object in the cluster, which only one command can create."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from honeydue.errors import OpsError
from honeydue.k3s.cluster import Cluster
from ops.pulumi.stack import Stack
from ops.terminal import ago

PLAN: Final = ("ConfigMap", "node-maintenance", "kube-system")


@dataclass(frozen=True)
class MaintenancePlan:
    """`steps`: node → what is done to it, and the boot that it ends: `reboot 3f2a…`."""

    verb: str
    began: datetime
    steps: Mapping[str, str]
    k3s: str = ""  # of an upgrade: honeydue:k3s, so that another machine goes on with the same one


def unfinished(cluster: Cluster) -> MaintenancePlan | None:
    found = cluster.find(*PLAN)
    if found is None:
        return None
    steps = dict(found["data"])
    began = datetime.fromisoformat(found["metadata"]["creationTimestamp"])
    return MaintenancePlan(steps.pop("verb"), began, steps, k3s=steps.pop("k3s", ""))


def refuse_second(plan: MaintenancePlan | None, verb: str = "") -> None:
    """One maintenance at a time. `verb` may go on with its own."""
    if plan and plan.verb != verb:
        raise OpsError(
            f"`nodes {plan.verb}`, begun {ago(plan.began)}, has not ended",
            f"finish it first: python -m ops nodes {plan.verb}",
        )


def refuse_during_maintenance(stack: Stack) -> None:
    """`ops nodes` renames the DNS records of a node before it switches it off. A repair would name
    them back, and send users there."""
    plan = None
    with suppress(OpsError):  # there may be no cluster that answers
        plan = unfinished(stack.connect())
    refuse_second(plan)


def begin(cluster: Cluster, verb: str, steps: Mapping[str, str], k3s: str = "") -> MaintenancePlan:
    """Fails when another operator was faster."""
    cluster.create(*PLAN, data={"verb": verb, "k3s": k3s, **steps})
    plan = unfinished(cluster)
    assert plan  # just made
    return plan
