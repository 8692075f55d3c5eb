"""The order in which the rows and their migrations start. It follows from the table alone, so a
rebuild takes the same one as a release."""

from __future__ import annotations

from collections.abc import Iterator
from graphlib import TopologicalSorter

from honeydue.config import services
from honeydue.config.base import Advice, Error
from honeydue.config.services import PRE_DEPLOY, Services

Graph = dict[str, set[str]]


def predecessors(table: Services) -> Graph:
    """Return each row and `preDeploy` with all that comes before it, in a valid order.

    A callee comes before its caller, and rows that call each other start together. As far as that
    allows, the migrations come first, one at a time, and then the primary.
    """
    graph = _needs(table)
    primary = [row for row in table.values() if row.primary]
    for early in (*services.pre_deploy_jobs(table), *primary):
        for name in graph.keys() - _reachable(graph, early.name) - {early.name}:
            graph[name].add(early.name)
    needs = {name: _reachable(graph, name) for name in graph}
    before = {name: sorted(n for n in needs[name] if name not in needs[n]) for name in graph}
    return {name: {*before[name]} for name in TopologicalSorter(before).static_order()}


def errors(table: Services) -> Iterator[Error]:
    """Refuse a migration that needs its own row. Places begin with the row."""
    graph = _needs(table)
    for job in services.pre_deploy_jobs(table):
        if circle := [name for name in job.calls if job.name in _reachable(graph, name)]:
            cause = (
                f"calls {circle[0]}, which cannot start before this preDeploy has run. "
                "So production could not be rebuilt"
            )
            others = ", ".join(name for name in job.calls if name not in circle)
            fix = Advice(f"say what it needs: preDeploy: {{ command: […], calls: [{others}] }}")
            yield (job.service_name, "preDeploy"), cause, fix


def _needs(table: Services) -> Graph:
    graph = {pod.name: table.keys() & pod.calls for pod in services.with_pre_deploy_jobs(table)}
    for row in table.values():
        if row.pre_deploy:
            graph[row.name].add(row.name + PRE_DEPLOY)
    return graph


def _reachable(graph: Graph, name: str) -> set[str]:
    reached: set[str] = set()
    new = graph.get(name, set())
    while new:
        reached |= new
        new = {needed for other in new for needed in graph[other]} - reached
    return reached
