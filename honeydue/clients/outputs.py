"""Waits for a Pulumi output inside a coroutine, using only the SDK's public API."""

from __future__ import annotations

import asyncio
from typing import Any

import pulumi


async def value_of(source: pulumi.Input[Any]) -> Any:
    """Return the resolved value, or None if it is unknown. Raises the output's own error.

    Unlike the result of `apply`, the value carries no dependency and is not marked as a secret.
    """
    values: list[Any] = [None]
    settled: asyncio.Future[None] = asyncio.get_running_loop().create_future()
    collected = pulumi.Output.from_input(source).apply(values.append)
    done = collected.apply(lambda _: settled.set_result(None), run_with_unknowns=True)
    done.recover(settled.set_exception)
    await asyncio.shield(settled)
    return values[-1]
