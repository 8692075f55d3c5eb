"""Describes a change of `honeydue:cluster.nodes` by the names of its nodes."""

from collections.abc import Iterator
from typing import Any, Final

from honeydue.config import stacks

NODES: Final = "honeydue:cluster.nodes"


def describe_node_changes(old: Any, new: Any, cluster_name: str) -> Iterator[str]:
    """Yield a text such as "adds the node honeydue-4" for each kind of change.

    `old` and `new` are the valid values of the setting, or None where it is not set.
    """
    default = stacks.default_nodes(cluster_name)
    before = {node["name"]: node for node in old or default}
    after = {node["name"]: node for node in new or default}
    names_by_verb = {
        "adds": [name for name in after if name not in before],
        "removes": [name for name in before if name not in after],
        "changes": [name for name in after if name in before and after[name] != before[name]],
    }
    for verb, names in names_by_verb.items():
        if names:
            noun = "node" if len(names) == 1 else "nodes"
            yield f"{verb} the {noun} {', '.join(names)}"
    if before == after:
        yield "lists the same nodes as before"
