"""Finds the calls between the old cluster's workloads, and what its NetworkPolicies allow."""

from __future__ import annotations

from collections.abc import Iterator

from honeydue.config.models.services import REDIS
from ops.moving.application import OldApplication
from ops.moving.json_cluster import JsonObject, name_of
from ops.moving.pods import selects
from ops.moving.workloads import Workload


def texts_of(workload: Workload) -> Iterator[tuple[str, str]]:
    """Yield the name and text of each variable, file and argument that may contain an address."""
    yield from ((name, value.text) for name, value in workload.variables.items())
    yield from ((value.key, value.text) for value in workload.files.values())
    yield from (("", word) for word in workload.command)


def referenced_by(old: OldApplication, workload: Workload) -> set[str]:
    """Return the imported services whose address is in the workload's configuration."""
    referenced = (s for name, text in texts_of(workload) for s in old.services_in(text, name))
    return {old.service_behind(service) for service in referenced}


def uses_redis(old: OldApplication, workload: Workload) -> bool:
    def references_redis(user: Workload) -> bool:
        return any(old.uses_redis(text, name) for name, text in texts_of(user))

    is_compiled_in = old.redis and not references_redis(old.primary)
    is_own = workload is old.primary or old.stage_of(workload)
    return references_redis(workload) or bool(is_compiled_in and is_own)


def forbidden(old: OldApplication, caller: Workload) -> list[str]:
    """Return the services that the caller's configuration names, but that it cannot reach.

    A shared ConfigMap gives every workload every address.
    """
    named = referenced_by(old, caller)
    servers = {name: server for name, server in old.importable.items() if name in named}
    if old.redis_workload and uses_redis(old, caller):
        servers[REDIS] = old.redis_workload
    return [name for name, server in servers.items() if is_forbidden(old, caller, server)]


def is_forbidden(old: OldApplication, caller: Workload, server: Workload) -> bool:
    """Return True if the NetworkPolicies certainly stop this call, on either side."""
    ports = {
        old.target_port(name_of(service), port["port"])
        for service in server.services
        for port in service["spec"].get("ports") or ()
    }
    for own, other, direction in ((server, caller, "Ingress"), (caller, server, "Egress")):
        peers = _peers(old, own, direction, ports)
        if peers is not None and not any(_may_match(peer, other) for peer in peers):
            return True
    return False


def is_admitted(old: OldApplication, caller: Workload, server: Workload) -> bool:
    """Return True if the server admits every pod, or selects the caller's by their labels."""
    peers = _peers(old, server, "Ingress", {None})
    return peers is None or any(
        not peer or ("podSelector" in peer and selects(peer["podSelector"], caller.labels))
        for peer in peers
    )


def _peers(
    old: OldApplication, workload: Workload, direction: str, ports: set[int | None]
) -> list[JsonObject] | None:
    """Return the peers that are allowed on one of these ports, or None if no policy applies."""
    policies = [
        policy["spec"]
        for policy in old.objects["NetworkPolicy"].values()
        if direction in policy["spec"]["policyTypes"]
        and selects(policy["spec"].get("podSelector") or {}, workload.labels)
    ]
    if not policies:
        return None
    rules = [rule for policy in policies for rule in policy.get(direction.lower()) or ()]
    return [
        peer
        for rule in rules
        if any(_may_cover(entry, port) for entry in rule.get("ports") or [{}] for port in ports)
        for peer in rule.get("from") or rule.get("to") or [{}]
    ]


def _may_cover(entry: JsonObject, port: int | None) -> bool:
    first = entry.get("port")
    if port is None or not isinstance(first, int):  # unknown, every port, or a name
        return True
    return bool(first <= port <= entry.get("endPort", first))


def _may_match(peer: JsonObject, workload: Workload) -> bool:
    """A `namespaceSelector` or an `ipBlock` is not evaluated, and so may match."""
    return selects(peer.get("podSelector") or {}, workload.labels)
