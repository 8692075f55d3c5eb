"""The order in which services start and database migrations run.

It depends only on `honeydue:services`, so a cluster rebuild uses the same order as a normal deploy.
"""

from graphlib import TopologicalSorter

from honeydue.config.models import services
from honeydue.config.models.services import PRE_DEPLOY, Service, Services

Graph = dict[str, set[str]]


def predecessors(declared: Services) -> Graph:
    """Map each service and `preDeploy` Job, in rollout order, to the ones that it must wait for.

    A service starts before its callers, and services that call each other start together. Within
    those constraints, migrations run first, one at a time, followed by the service that is marked
    `primary`.
    """
    graph = _map_direct_needs(declared)
    primary = [service for service in declared.values() if service.primary]
    for early in (*services.pre_deploy_jobs(declared), *primary):
        for name in graph.keys() - _find_reachable(graph, early.name) - {early.name}:
            graph[name].add(early.name)
    needs = {name: _find_reachable(graph, name) for name in graph}
    before = {}
    for name in graph:
        # Two services that need each other start together, so neither waits.
        before[name] = sorted(other for other in needs[name] if name not in needs[other])
    return {name: set(before[name]) for name in TopologicalSorter(before).static_order()}


def find_workers(declared: Services) -> Graph:
    """Return the workers, each with all the services and `preDeploy` Jobs that it needs.

    A worker is a service that has no hosts and is not primary, and that does not call such a
    service, even indirectly. A scheduled job can be one too.
    """
    graph = _map_direct_needs(declared)
    central = {name for name, service in declared.items() if service.hosts or service.primary}
    needs = {name: _find_reachable(graph, name) for name in declared.keys() - central}
    return {name: needed for name, needed in needs.items() if central.isdisjoint(needed)}


def find_cyclic_calls(job: Service, declared: Services) -> list[str]:
    """Return the services that a `preDeploy` Job calls, but that must wait for it to finish."""
    graph = _map_direct_needs(declared)
    return [name for name in job.calls if job.name in _find_reachable(graph, name)]


def _map_direct_needs(declared: Services) -> Graph:
    """Map each service and `preDeploy` Job to the services that it calls, and to its Job."""
    graph = {
        pod.name: declared.keys() & pod.calls for pod in services.with_pre_deploy_jobs(declared)
    }
    for service in declared.values():
        if service.pre_deploy:
            graph[service.name].add(service.name + PRE_DEPLOY)
    return graph


def _find_reachable(graph: Graph, name: str) -> set[str]:
    """Return all that `name` needs, even indirectly. It includes `name` only in a cycle."""
    reached: set[str] = set()
    new = graph.get(name, set())
    while new:
        reached |= new
        needed: set[str] = set()
        for other in new:
            needed |= graph[other]
        new = needed - reached
    return reached
