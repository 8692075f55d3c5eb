"""Reads this stack's own resources from Pulumi while the program runs."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final
from weakref import WeakKeyDictionary

import pulumi

_ROOT: Final = "pulumi:pulumi:Stack"
"""The type of the resource whose outputs are the stack's."""
_READ: Final = "pulumi:pulumi:readStackResourceOutputs"

Resources = list[tuple[str, Mapping[str, Any]]]
"""The type and the outputs of each resource."""
_answers: Final = WeakKeyDictionary[Any, Resources]()
"""By the root resource of a run: `ops` runs the program several times in one process."""


def outputs() -> Mapping[str, Any]:
    """What the last `up` has exported. Empty before the first one."""
    return next((values for kind, values in resources() if kind == _ROOT), {})


def resources() -> Resources:
    """Every resource that the state had when this run first asked. Pulumi is asked only once,
    because it loads and decrypts the whole state for each answer."""
    root = pulumi.runtime.get_root_resource()
    if root not in _answers:
        stack = f"{pulumi.get_organization()}/{pulumi.get_project()}/{pulumi.get_stack()}"
        answer: Any = pulumi.runtime.invoke(_READ, {"stackName": stack}).value
        _answers[root] = [(entry["type"], entry["outputs"]) for entry in answer["outputs"].values()]
    return _answers[root]


def of_type(name: str) -> list[Mapping[str, Any]]:
    """The outputs of each resource whose type ends with this name, such as `server:Server`."""
    return [values for kind, values in resources() if kind.endswith(name)]
