"""The plan of `ops nodes`: an object in the cluster, which only one command can create."""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from lightkube.models.meta_v1 import ObjectMeta
from lightkube.resources.core_v1 import ConfigMap

from honeydue.clients.cluster import Cluster
from honeydue.clients.durations import ago
from honeydue.clients.kubernetes import SYSTEM
from honeydue.clients.objects import created
from honeydue.config.versions import K3S_PATTERN
from honeydue.errors import OpsError
from ops.pulumi.stack import Stack

PLAN: Final = "node-maintenance"
_NODE: Final = r"[a-z][a-z0-9-]*-[0-9]+"
_ALLOWED_STEPS: Final = {
    "upgrade": ("rebuild", "reboot", "traefik"),
    "restart": ("reboot",),
    "replace": ("rebuild",),
}


@dataclass(frozen=True)
class MaintenancePlan:
    """`steps`: node → what is done to it, and its boot ID before that: `reboot 3f2a…`."""

    command: str
    began: datetime
    steps: Mapping[str, str]
    k3s: str = ""  # of an upgrade: honeydue:k3s, so that another machine goes on with the same one


class ForgedPlanError(OpsError):
    """The ConfigMap has content that `ops nodes` never writes."""

    def __init__(self) -> None:
        super().__init__(
            "no `ops nodes` has written this plan, so somebody else writes to the cluster",
            f"kubectl -n {SYSTEM} delete configmap {PLAN}; if it was not you: "
            "docs/stolen-laptop.md",
        )


def unfinished(cluster: Cluster) -> MaintenancePlan | None:
    """Raises ForgedPlanError: the content goes into commands, settings and requests to Hetzner."""
    config_map = cluster.find(ConfigMap, PLAN, SYSTEM)
    if config_map is None:
        return None
    steps = dict(config_map.data or {})
    # The key has this name since version 1.0.
    command = steps.pop("verb", "")
    k3s = steps.pop("k3s", "")
    action, _, node = command.partition(" ")
    is_valid = (
        re.fullmatch(rf"upgrade|restart|(restart|replace) {_NODE}", command)
        and re.fullmatch(rf"({K3S_PATTERN}@sha256:[0-9a-f]{{64}})?", k3s)
        and all(re.fullmatch(re.escape(node) or _NODE, name) for name in steps)
        and all(step.partition(" ")[0] in _ALLOWED_STEPS[action] for step in steps.values())
    )
    if not is_valid:
        raise ForgedPlanError
    return MaintenancePlan(command, created(config_map), steps, k3s)


def refuse_other_plan(plan: MaintenancePlan | None, command: str = "") -> None:
    """One maintenance at a time. `command` may go on with its own."""
    if plan and plan.command != command:
        raise OpsError(
            f"`nodes {plan.command}`, begun {ago(plan.began)}, has not ended",
            f"finish it first: ops nodes {plan.command}",
        )


def refuse_during_maintenance(stack: Stack) -> None:
    """`ops nodes` renames the DNS records of a node before it switches it off. A repair would name
    them back, and send users there."""
    plan = None
    with suppress(OpsError):  # there may be no cluster that answers
        plan = unfinished(stack.connect())
    refuse_other_plan(plan)


def create_plan(
    cluster: Cluster, command: str, steps: Mapping[str, str], k3s: str = ""
) -> MaintenancePlan:
    """Fails when another operator was faster."""
    data = {"verb": command, "k3s": k3s, **steps}
    cluster.create(ConfigMap(metadata=ObjectMeta(name=PLAN), data=data), SYSTEM)
    plan = unfinished(cluster)
    assert plan  # just made
    return plan


def mark_done(cluster: Cluster, node: str) -> None:
    cluster.patch(ConfigMap, PLAN, SYSTEM, data={node: None})


def delete_plan(cluster: Cluster) -> None:
    cluster.delete(ConfigMap, PLAN, SYSTEM)
