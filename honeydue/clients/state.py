"""Reads this stack's own resources from Pulumi while the program runs."""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from typing import Any, Final

import pulumi

_ROOT: Final = "pulumi:pulumi:Stack"
"""The type of the resource whose outputs are the stack's."""
_READ: Final = "pulumi:pulumi:readStackResourceOutputs"

Resources = list[tuple[str, Mapping[str, Any]]]
"""The type and the outputs of each resource."""


def outputs() -> Mapping[str, Any]:
    """What the last `up` has exported. Empty before the first one."""
    return next((values for kind, values in resources() if kind == _ROOT), {})


def resources() -> Resources:
    """Every resource that the state had when this run first asked."""
    return _read_once(pulumi.runtime.get_root_resource())


def of_type(name: str) -> list[Mapping[str, Any]]:
    """The outputs of each resource whose type ends with this name, such as `server:Server`."""
    return [values for kind, values in resources() if kind.endswith(name)]


@lru_cache(maxsize=1)
def _read_once(_root: pulumi.Resource | None) -> Resources:
    """Pulumi loads and decrypts the whole state for each answer. `ops` runs the program several
    times in one process, each time with a new root."""
    stack = f"{pulumi.get_organization()}/{pulumi.get_project()}/{pulumi.get_stack()}"
    answer: Any = pulumi.runtime.invoke(_READ, {"stackName": stack}).value
    return [(resource["type"], resource["outputs"]) for resource in answer["outputs"].values()]
