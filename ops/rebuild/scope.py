"""Decides what happens to each server in a rebuild, as a pure function of the facts."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from honeydue.hetzner.stock import Placement
from honeydue.release.planning.plan import Plan
from ops.rebuild import capacity
from ops.rebuild.facts import Facts
from ops.rebuild.options import Options
from ops.vendors import firewall


@dataclass(frozen=True, kw_only=True)
class Scope:
    recreates_cluster: bool
    replaces_keys: bool
    to_reinstall: Sequence[str]
    to_power_off: Sequence[str]
    to_delete: Sequence[str]
    """The servers that Pulumi manages, but that the stack file no longer lists."""
    to_order: Mapping[str, Placement]
    relocated: Sequence[str]
    not_ours: Sequence[str]
    """The servers that have the name of one of our nodes, but not this stack's labels."""
    new_address: str
    """This machine's address, if the firewall or the stack file does not allow it yet."""
    is_locked_out: bool
    """True if the firewall hides a cluster that will be kept."""
    release: Plan


def scope_of(facts: Facts, options: Options) -> Scope:
    survey, vendors, losses = facts.survey, facts.vendors, facts.survey.losses
    configured = {node.name for node in facts.settings.cluster.nodes}
    ours = set(losses.servers)
    recreates, replaces_keys = options.recreates_cluster(losses), options.replaces_keys(losses)

    to_order, relocated, not_ours = {}, [], []
    if vendors.account and not survey.hetzner_error:
        to_order = capacity.orders(facts.settings.cluster, vendors.account, options)
        relocated = capacity.relocated(to_order, vendors.account)
        claimed = configured | set(facts.servers_in_state)
        not_ours = sorted((claimed & vendors.account.server_names) - ours)

    # Old nodes must not contact the new cluster. With new keys they cannot, so they keep serving
    # until the missing servers are delivered.
    to_power_off: set[str] = set()
    if recreates:
        to_power_off = ours - configured if replaces_keys and to_order else ours

    if vendors.firewall_blocks:
        is_allowed = not survey.cluster_error  # The cluster may be reached through a VPN.
    else:
        cidrs = facts.settings.operator.api_cidrs
        is_allowed = not vendors.own_address or firewall.contains(cidrs, vendors.own_address)

    return Scope(
        recreates_cluster=recreates,
        replaces_keys=replaces_keys,
        to_reinstall=sorted(ours & configured) if recreates else [],
        to_power_off=sorted(to_power_off),
        to_delete=sorted((ours - configured) & set(facts.servers_in_state)),
        to_order=to_order,
        relocated=relocated,
        not_ours=not_ours,
        new_address="" if is_allowed else vendors.own_address,
        is_locked_out=vendors.firewall_blocks and not is_allowed and not recreates,
        release=replace(facts.release, drifts=()) if recreates else facts.release,
    )
