"""Reads this stack's own resources from Pulumi while the program runs."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

import pulumi

ROOT: Final = "pulumi:pulumi:Stack"
"""The type of the resource whose outputs are the stack's."""
_READ: Final = "pulumi:pulumi:readStackResourceOutputs"

Resources = list[tuple[str, Mapping[str, Any]]]
"""The type and the outputs of each resource."""


async def outputs() -> Mapping[str, Any]:
    """What the last `up` has exported. Empty before the first one."""
    return next((values for kind, values in await resources() if kind == ROOT), {})


async def resources() -> Resources:
    """Every resource that the state had when this run began."""
    return _listed(await pulumi.runtime.invoke_async(_READ, _this_stack()))


def resources_now() -> Resources:
    """Blocks the program, so that nothing is declared before the answer."""
    return _listed(pulumi.runtime.invoke(_READ, _this_stack()).value)


async def of_type(name: str) -> list[Mapping[str, Any]]:
    """The outputs of each resource whose type ends with this name, such as `server:Server`."""
    return [values for kind, values in await resources() if kind.endswith(name)]


def _this_stack() -> dict[str, str]:
    return {"stackName": f"{pulumi.get_organization()}/{pulumi.get_project()}/{pulumi.get_stack()}"}


def _listed(answer: Any) -> Resources:
    return [(resource["type"], resource["outputs"]) for resource in answer["outputs"].values()]
