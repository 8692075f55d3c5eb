"""The parts of the productions that the scenarios start from."""

from __future__ import annotations

import re
from typing import Final

from tests.support.operator import FAST_SETUP, Operator

SHORT_WAITS: Final = {
    "honeydue.release.workloads.rollout.FAILURE_SECONDS": 6,
    "honeydue.production.application.workloads.WORKER_READY_SECONDS": 3,
    "honeydue.local.waiting.POLL_SECONDS": 1,
}
"""Waits that simulated pods do not need. Those that prevent failed requests keep their length."""


def set_constant(operator: Operator, path: str, value: object) -> None:
    """Change a constant in the operator's copy of the program, as `monkeypatch.setattr` would."""
    module, _, name = path.rpartition(".")
    file = operator.checkout / f"{module.replace('.', '/')}.py"
    text, count = re.subn(rf"(?m)^({name}: Final = ).*", rf"\g<1>{value!r}", file.read_text())
    assert count == 1, f"there is no constant {path}"
    file.write_text(text)


def shorten_waits(operator: Operator) -> None:
    operator.edit("honeydue:verifySeconds", lambda _: "1")
    for path, seconds in SHORT_WAITS.items():
        set_constant(operator, path, seconds)


def keep_one_node(operator: Operator, **fields: str) -> None:
    """Remove all nodes but the first from the stack file, and give it these fields."""
    nodes = [{"name": "honeydue-1", **fields}]
    operator.edit("honeydue:cluster", lambda cluster: cluster | {"nodes": nodes})


def rehearse(operator: Operator, *options: str) -> None:
    """Run what `make rehearse` runs."""
    result = operator.rehearsal(*options, **FAST_SETUP)
    assert result.code == 0, result.text
