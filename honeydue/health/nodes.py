"""Warnings about a node's disk and certificates."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime, timedelta
from typing import Final

from honeydue import suggest
from honeydue.health.objects import Json, has_condition
from honeydue.health.problems import Problem


def _full_disk(node: str) -> Problem:
    cause = "deleting unused images no longer frees enough space. Pods are evicted at 85 % full"
    return Problem(f"{node}'s disk", "nearly full", cause, suggest.ops(f"nodes replace {node}"))


def _expiring_certificates(node: str) -> Problem:
    cause = "K3s renews them only when it restarts"
    fix = suggest.ops(f"nodes restart {node}")
    return Problem(f"{node}'s K3s certificates", "expiring", cause, fix)


_NODE_EVENTS: Final = {
    "FreeDiskSpaceFailed": (timedelta(minutes=12), _full_disk),
    "CertificateExpirationWarning": (timedelta(minutes=65), _expiring_certificates),
}
"""The Node events to warn about, by event reason.

Each value holds how long an event stays relevant (about twice the interval at which it repeats),
and a function that builds the Problem for a node name.
"""


def node_warnings(nodes: Iterable[Json], events: Sequence[Json], now: datetime) -> list[Problem]:
    """Return the node warnings that K3s and the kubelets have reported since they last started."""
    problems = []
    for node in nodes:
        name = node["metadata"]["name"]
        found = {*_recent_warnings(name, events, now)}
        if has_condition(node, "DiskPressure"):
            found.add(_full_disk(name))
        problems += sorted(found)
    return problems


def _recent_warnings(node: str, events: Iterable[Json], now: datetime) -> Iterator[Problem]:
    own = [one for one in events if one["involvedObject"].get("name") == node]
    times = sorted((one["lastTimestamp"], one["reason"]) for one in own if one.get("lastTimestamp"))
    latest = {reason: datetime.fromisoformat(time) for time, reason in times}
    for reason in latest.keys() & _NODE_EVENTS.keys():
        lifetime, problem_on = _NODE_EVENTS[reason]
        if latest[reason] >= max(now - lifetime, latest.get("Starting", latest[reason])):
            yield problem_on(node)
