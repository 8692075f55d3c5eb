"""Reads this stack's own resources from Pulumi while the program runs."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pulumi


async def outputs() -> Mapping[str, Any]:
    """What the last `up` has exported. Empty before the first one."""
    return next((values for kind, values in await resources() if kind == "pulumi:pulumi:Stack"), {})


async def resources() -> list[tuple[str, Mapping[str, Any]]]:
    """The type and the outputs of each resource."""
    stack = f"{pulumi.get_organization()}/{pulumi.get_project()}/{pulumi.get_stack()}"
    function = "pulumi:pulumi:readStackResourceOutputs"
    answer = await pulumi.runtime.invoke_async(function, {"stackName": stack})
    return [(each["type"], each["outputs"]) for each in answer["outputs"].values()]


async def of_type(name: str) -> list[Mapping[str, Any]]:
    """The outputs of each resource whose type ends with this name, such as `server:Server`."""
    return [values for kind, values in await resources() if kind.endswith(name)]
