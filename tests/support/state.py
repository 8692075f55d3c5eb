"""Runs a piece of the program under Pulumi's mocks, starting from a given state."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from honeydue.clients.pulumi import state
from tests.support.recording import Outputs, Recording, no_outputs, record


def entry(type_: str, name: str, /, **outputs: Any) -> state.Entry:
    """Return a resource in Pulumi's state whose inputs equal its outputs."""
    urn = f"urn:pulumi:prod::honeydue::{state.ROOT}${type_}::{name}"
    return {"urn": urn, "type": type_, "id": name, "inputs": outputs, "outputs": outputs}


def record_from(
    entries: Iterable[state.Entry],
    program: Callable[[], object],
    *,
    outputs: Outputs = no_outputs,
    preview: bool = False,
) -> Recording:
    """Record `program`, and give it the state in the way that `ops` does."""

    def with_state() -> None:
        with state.reading_from(lambda: {"resources": list(entries)}):
            state.start_reading()
        program()

    return record(with_state, outputs=outputs, preview=preview, stack="prod")
