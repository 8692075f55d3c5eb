"""Measures what `pulumi preview --diff` prints for the operator's everyday edits."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any, Final, NamedTuple

from tests.support.actions import PREVIEW, SET, change, output_of, set_commit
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
    lambda operator: change(operator, {"api": {"hosts": ["api", "@", "api2"]}}), '"api2.', 150
)
NODE: Final = Edit(
    lambda operator: operator.edit("honeydue:cluster", _add_a_node), '"honeydue-9-ipv4"', 150
)
COMMIT: Final = Edit(lambda operator: set_commit(operator, "api", "ok"), "image-tag", 100)


def count_lines(diff: str) -> int:
    """Count a diff's lines, except for what only the second node adds: a standby and a CoreDNS."""
    resources = re.split(r"(?m)^(?=    [-+~]|Resources:)", diff)
    counted = [text for text in resources if not re.search(r"\[urn=.*(standby|Patch::)", text)]
    return "".join(counted).count("\n")


def require_small_diffs(operator: Operator) -> None:
    """Preview each edit, and undo it in the stack file. No other change may be pending."""
    file = operator.checkout / STACK_FILE
    original = file.read_text()
    for edit in (VARIABLE, COMMIT, HOST, NODE):
        edit.apply(operator)
        diff = output_of(operator, *PREVIEW, "--diff")
        file.write_text(original)
        assert edit.shows in diff
        assert count_lines(diff) <= edit.max_lines, diff
