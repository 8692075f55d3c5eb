"""Reads this stack's own outputs and resources from Pulumi while the program runs."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pulumi


async def outputs() -> Mapping[str, Any]:
    """What the last `up` has exported."""
    return await _ask("readStackOutputs", "name")


async def resources() -> list[tuple[str, Mapping[str, Any]]]:
    """The type and the outputs of each."""
    found = await _ask("readStackResourceOutputs", "stackName")
    return [(each["type"], each["outputs"]) for each in found.values()]


def runs(stack: str) -> bool:
    """Whether a stack of this project has been deployed, and not destroyed since."""
    try:
        answer = pulumi.runtime.invoke("pulumi:pulumi:readStackOutputs", {"name": _name(stack)})
    except Exception:  # the SDK raises no other, and the backend may not know the stack
        return False
    return bool((answer.value or {}).get("outputs"))


async def _ask(what: str, argument: str) -> Mapping[str, Any]:
    asked = {argument: _name(pulumi.get_stack())}
    found: Mapping[str, Any] = (await pulumi.runtime.invoke_async(f"pulumi:pulumi:{what}", asked))[
        "outputs"
    ]
    return found


def _name(stack: str) -> str:
    return f"{pulumi.get_organization()}/{pulumi.get_project()}/{stack}"
