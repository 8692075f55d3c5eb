"""Test how the summary names the nodes that a run adds, removes or changes."""

from __future__ import annotations

from typing import Any

import pytest

from honeydue.release.report.summary import summarize
from tests.support.releases import FIRST, after, edited


def nodes(*numbers: int) -> list[dict[str, str]]:
    return [{"name": f"honeydue-{number}"} for number in numbers]


FOURTH = {"name": "honeydue-4", "role": "agent"}


@pytest.mark.parametrize(
    ("old", "new", "texts"),
    [
        (None, [*nodes(1, 2, 3), FOURTH], ["adds the node honeydue-4"]),
        (nodes(1, 2, 3, 4, 5), None, ["removes the nodes honeydue-4, honeydue-5"]),
        (None, nodes(1, 2, 4), ["adds the node honeydue-4", "removes the node honeydue-3"]),
        (
            [*nodes(1, 2, 3), FOURTH],
            [*nodes(1, 2, 3), FOURTH | {"serverType": "cx43"}],
            ["changes the node honeydue-4"],
        ),
        (None, nodes(1, 2, 3), ["lists the same nodes as before"]),
    ],
)
def test_the_summary_names_the_nodes(old: Any, new: Any, texts: list[str]) -> None:
    plan = after({"cluster.nodes": old}).plan(edited(FIRST, {"cluster.nodes": new}))
    lines = summarize(plan)
    assert [text for label, text in lines if label == "cluster"] == texts
    assert "cluster.nodes" not in str(lines)
