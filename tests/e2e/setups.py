"""The productions that end-to-end tests start from. Each setup deploys one in a new checkout."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from honeydue.diagnostics import urls
from tests.support.actions import change
from tests.support.operator import Operator

Setup = Callable[[Operator], None]

SHORT_WAITS: Final = {
    "honeydue.application.rollout.FAILURE_SECONDS": 6,
    "honeydue.application.rollout.DIAGNOSIS_SECONDS": 1,
    "honeydue.application.workloads.WORKER_READY_SECONDS": 3,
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


@contextmanager
def expecting_a_failing_url(operator: Operator) -> Iterator[None]:
    """Do not retry a URL for half a minute while the block runs."""
    path = "honeydue.diagnostics.urls.TIMEOUT_SECONDS"
    set_constant(operator, path, 6)
    yield
    set_constant(operator, path, urls.TIMEOUT_SECONDS)


def shrink(operator: Operator, *, api_replicas: int = 1) -> None:
    """Configure one node and few pods."""
    operator.edit("honeydue:cluster", lambda cluster: cluster | {"nodes": cluster["nodes"][:1]})
    change(operator, {"api": {"replicas": api_replicas}, "admin": {"replicas": 1}})


def rehearse(operator: Operator, *options: str, **shell: str) -> None:
    """Run what `make rehearse` runs, and keep its output for `rehearsal_output`."""
    result = operator.rehearsal(*options, **shell)
    assert result.code == 0, result.text
    (operator.checkout / "rehearse.log").write_text(result.out)


def rehearsal_output(operator: Operator) -> str:
    return (operator.checkout / "rehearse.log").read_text()


def three_nodes(operator: Operator) -> None:
    shorten_waits(operator)
    operator.up()


def one_node(operator: Operator, *, api_replicas: int = 1) -> None:
    shrink(operator, api_replicas=api_replicas)
    shorten_waits(operator)
    operator.up()


def one_large_node(operator: Operator, *, api_replicas: int = 1) -> None:
    """Deploy one node that has enough memory for additional services and their rollouts."""
    nodes = [{"name": "honeydue-1", "serverType": "cx43"}]
    operator.edit("honeydue:cluster", lambda cluster: cluster | {"nodes": nodes})
    one_node(operator, api_replicas=api_replicas)


def one_node_with_a_migration(operator: Operator) -> None:
    change(operator, {"api": {"preDeploy": ["migrate", "up"]}})
    one_node(operator)
