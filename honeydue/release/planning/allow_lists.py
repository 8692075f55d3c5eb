"""Finds the addresses that a rollback would admit again, although an allow list rejects them."""

from collections.abc import Iterable, Iterator
from ipaddress import IPv4Network, IPv6Network, collapse_addresses, ip_network
from itertools import product

from honeydue.config.models import middlewares, services
from honeydue.config.models.services import Route, Services
from honeydue.config.operation import Rollback
from honeydue.release.planning.dangers import Danger, DangerKind
from honeydue.release.planning.diff import Diff

Network = IPv4Network | IPv6Network


def find_dangers(diff: Diff, rollback: Rollback) -> Iterator[Danger]:
    """Yield a danger if a rollback that the operator has chosen widens a service's allow list.

    Only the last successful release counts as today's, so undoing a failed deploy needs no consent.
    A list that is removed altogether is reported by dangers.py.
    """
    if rollback.is_automatic or rollback.settings_from:
        return
    today, earlier = diff.deployed_services, diff.settings.services
    paths = {route.path for route in [*middlewares.chains(today), *middlewares.chains(earlier)]}
    reported = set()
    for host, path in product(diff.settings.hosts, sorted(paths)):
        admitted = _list_admitted(today, host, path)
        wanted = _list_admitted(earlier, host, path)
        if admitted is None or wanted is None:
            continue
        added = [str(network) for network in wanted if not _is_covered(network, admitted)]
        widening = (services.service_for(earlier, host, path), *added)
        if added and widening not in reported:
            reported.add(widening)
            text = f"the allow list of {host}{path} will admit {', '.join(added)} again"
            yield Danger(DangerKind.LOST_PROTECTION, text)


def _list_admitted(declared: Services, host: str, path: str) -> list[Network] | None:
    """Return the networks that pass every allow list of a URL, or None if it has no such list."""
    name = services.service_for(declared, host, path)
    if not name:
        return None
    lists = []
    for middleware in middlewares.applying_to(Route(host, path, name), declared):
        if middleware.ip_allow_list:
            ranges = middleware.ip_allow_list.source_range
            lists.append([ip_network(text, strict=False) for text in ranges])
    if not lists:
        return None
    # Of two networks that overlap, one contains the other. So each common part is a listed network.
    admitted = []
    for networks in lists:
        for network in networks:
            if network not in admitted and all(_is_covered(network, other) for other in lists):
                admitted.append(network)
    return admitted


def _is_covered(network: Network, others: Iterable[Network]) -> bool:
    """Return True if the other networks together contain all addresses of this one."""
    if isinstance(network, IPv4Network):
        merged = collapse_addresses(other for other in others if isinstance(other, IPv4Network))
        return any(map(network.subnet_of, merged))
    merged_v6 = collapse_addresses(other for other in others if isinstance(other, IPv6Network))
    return any(map(network.subnet_of, merged_v6))
