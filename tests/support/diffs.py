"""Measures what `pulumi preview --diff` prints for the operator's everyday edits."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, NamedTuple

from tests.support.actions import PREVIEW, SET, change, output_of
from tests.support.operator import STACK_FILE, Operator


class Edit(NamedTuple):
    apply: Callable[[Operator], object]
    shows: str
    """What the diff must contain, apart from our summary."""
    max_lines: int


def _add_a_node(cluster: dict[str, Any]) -> dict[str, Any]:
    return cluster | {"nodes": [*cluster["nodes"], {"name": "honeydue-9", "role": "agent"}]}


VARIABLE: Final = Edit(
    lambda operator: operator.must(*SET, "honeydue:environment.GREETING", "hello"), "GREETING", 100
)
HOST: Final = Edit(
    lambda operator: change(operator, {"admin": {"hosts": ["admin", "staff"]}}), '"staff.', 150
)
NODE: Final = Edit(
    lambda operator: operator.edit("honeydue:cluster", _add_a_node), '"honeydue-9-ipv4"', 150
)
COMMIT_LINES: Final = 100


def require_small_diffs(operator: Operator) -> None:
    """Preview a new variable, host and node, and undo each edit. No other change may be pending."""
    file = operator.checkout / STACK_FILE
    original = file.read_text()
    for edit in (VARIABLE, HOST, NODE):
        edit.apply(operator)
        diff = output_of(operator, *PREVIEW, "--diff")
        file.write_text(original)
        assert edit.shows in diff
        assert len(diff.splitlines()) <= edit.max_lines, diff
