"""Helpers for inspecting the Kubernetes objects that the program declares."""

from __future__ import annotations

from typing import Any

from honeydue.clients.kubernetes.client import NAME
from tests.support import sample
from tests.support.program import run
from tests.support.recording import Recorded, Recording
from tests.support.sample import EVERYTHING


def declared(*changes: sample.Change) -> Recording:
    """Record all objects, including Redis. Cached, because each run takes two seconds."""
    return run(EVERYTHING, *changes)


def workloads(*changes: sample.Change) -> dict[str, Recorded]:
    """Return the workloads by Kubernetes name."""
    return {
        resource.inputs["metadata"]["name"]: resource
        for resource in declared(*changes)
        if "template" in resource.inputs.get("spec", {}) and not resource.type.endswith("Patch")
    }


def pod(workload: Recorded) -> dict[str, Any]:
    """Return the workload's pod spec."""
    return dict(workload.inputs["spec"]["template"]["spec"])


def selects(selector: dict[str, Any], name: str) -> bool:
    """Whether a label selector of this program selects the pods of workload `name`."""
    matches = bool(selector.get("matchLabels", {}).get(NAME, name) == name)
    for expression in selector.get("matchExpressions", []):
        assert (expression["key"], expression["operator"]) == (NAME, "In"), expression
        matches = matches and name in expression["values"]
    return matches
