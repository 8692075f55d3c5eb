"""The order in which services start and database migrations run.

It depends only on `honeydue:services`, so a cluster rebuild uses the same order as a normal deploy.
"""

from __future__ import annotations

from collections.abc import Iterator
from graphlib import TopologicalSorter

from honeydue.config.models import services
from honeydue.config.models.base import Advice, Error
from honeydue.config.models.services import PRE_DEPLOY, Services

Graph = dict[str, set[str]]


def predecessors(declared: Services) -> Graph:
    """Map each service and `preDeploy` Job, in rollout order, to the ones that it must wait for.

    A service starts before its callers, and services that call each other start together. Within
    those constraints, migrations run first, one at a time, followed by the service that is marked
    `primary`.
    """
    graph = _needs(declared)
    primary = [service for service in declared.values() if service.primary]
    for early in (*services.pre_deploy_jobs(declared), *primary):
        for name in graph.keys() - _reachable(graph, early.name) - {early.name}:
            graph[name].add(early.name)
    needs = {name: _reachable(graph, name) for name in graph}
    before = {name: sorted(n for n in needs[name] if name not in needs[n]) for name in graph}
    return {name: set(before[name]) for name in TopologicalSorter(before).static_order()}


def errors(declared: Services) -> Iterator[Error]:
    """Yield an error for each `preDeploy` Job that is part of a dependency cycle.

    Such a Job calls a service that cannot start until the Job has finished. Error paths are
    relative to `honeydue:services`.
    """
    graph = _needs(declared)
    for job in services.pre_deploy_jobs(declared):
        if cycle := [name for name in job.calls if job.name in _reachable(graph, name)]:
            cause = (
                f"calls {cycle[0]}, which cannot start before this preDeploy has run. This cycle "
                "would block a rebuild of the cluster"
            )
            others = ", ".join(name for name in job.calls if name not in cycle)
            fix = Advice(f"restrict its calls: preDeploy: {{ command: […], calls: [{others}] }}")
            yield (job.service_name, "preDeploy"), cause, fix


def _needs(declared: Services) -> Graph:
    graph = {
        pod.name: declared.keys() & pod.calls for pod in services.with_pre_deploy_jobs(declared)
    }
    for service in declared.values():
        if service.pre_deploy:
            graph[service.name].add(service.name + PRE_DEPLOY)
    return graph


def _reachable(graph: Graph, name: str) -> set[str]:
    reached: set[str] = set()
    new = graph.get(name, set())
    while new:
        reached |= new
        new = {needed for other in new for needed in graph[other]} - reached
    return reached
