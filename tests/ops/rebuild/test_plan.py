"""Properties of the rebuild's plan, for any combination of facts and options."""

from __future__ import annotations

from dataclasses import replace
from functools import cache
from typing import Any, Final

import hypothesis
import pytest
from hcloud.locations import Location
from hcloud.server_types import ServerType
from hcloud.server_types.domain import ServerTypeLocation
from hypothesis import strategies

from honeydue.clients.cloudflare import node_of_record
from honeydue.clients.kubernetes.cluster import Node
from honeydue.errors import UnreachableError
from honeydue.release.planning.next_steps import Situation
from honeydue.release.planning.plan import Plan
from ops.cluster.losses import Losses
from ops.cluster.survey import Survey
from ops.rebuild import steps
from ops.rebuild.facts import Account, Facts, Subject, VendorFacts
from ops.rebuild.options import Options
from ops.rebuild.plan import RebuildPlan, plan_rebuild
from ops.vendors.dns import renames_to_take_out
from tests.support import sampling
from tests.support.dns_records import record
from tests.support.fake_production import CONFIG, NODES, deployed
from tests.support.releases import Production

NAMES: Final = [*NODES, "honeydue-4"]
"""The last one is not in the stack file."""
HOSTS: Final = ("api.test", "admin.test")
DOWN: Final = UnreachableError("no response")
PLACES: Final[list[Any]] = [Location(name="nbg1"), Location(name="fsn1")]
CX33: Final = ServerType(
    name="cx33",
    locations=[
        ServerTypeLocation(location=place, deprecation=None, available=True, recommended=True)
        for place in PLACES
    ],
)
rarely = strategies.sampled_from([False] * 5 + [True])
any_options = strategies.builds(
    Options,
    new_keys=rarely,
    reinstall_all=rarely,
    allow_danger=strategies.booleans(),
    location=strategies.sampled_from(["", "", "fsn1", "mars"]),
)


@cache
def restore() -> Plan:
    return Production(deployed("aaaaaaa")).plan_restore("rebuild", CONFIG)


@strategies.composite
def any_facts(draw: strategies.DrawFn) -> Facts:
    fates = ["healthy"] * 5 + ["gone", "gone", "off", "not ready", "unreachable", "a stranger's"]
    fate = {name: draw(strategies.sampled_from(fates)) for name in NAMES}

    def having(*wanted: str) -> list[str]:
        return [name for name in NAMES if fate[name] in wanted]

    losses = Losses(
        having("healthy", "off", "not ready", "unreachable"),
        having("gone"),
        having("off"),
        majority_lost=len(set(having("gone")) & set(NODES)) > 1,
        keys_missing=draw(rarely),
        others=having("a stranger's"),
    )
    survey = Survey(
        names=NAMES,
        losses=losses,
        nodes={
            name: Node(name, True, fate[name] in ("healthy", "unreachable"), "") for name in NAMES
        },
        unreachable=frozenset(having("unreachable")),
        records=[
            record(name, host, is_public=draw(strategies.booleans()))
            for name in NAMES
            for host in HOSTS
            if not draw(rarely)
        ],
    )
    if draw(rarely):
        survey = replace(survey, losses=Losses(), hetzner_error=DOWN)
    if draw(rarely):
        survey = replace(survey, nodes={}, cluster_error=DOWN)
    account = Account(
        server_names=frozenset([*losses.servers, *having("a stranger's"), "shop-1"]),
        address_locations={f"{name}-ipv4": "nbg1" for name in NAMES},
        server_types=[CX33],
    )
    errors = {subject: DOWN for subject in (Subject.DOWNLOADS, Subject.BACKUP) if draw(rarely)}
    return Facts(
        survey=survey,
        vendors=VendorFacts(account=account, errors=errors),
        release=restore(),
        situation=Situation("prod", restore().history, file=CONFIG),
        servers_in_state=draw(strategies.sampled_from([NAMES, NODES, []])),
    )


def erased(facts: Facts, plan: RebuildPlan) -> set[str]:
    """Return the servers that the program would reinstall or delete, whatever the plan says."""
    assert facts.vendors.account
    existing, kinds = facts.vendors.account.server_names, set(map(type, plan.steps))
    names: set[str] = set()
    if steps.DiscardCluster in kinds:
        names |= existing.intersection(NODES)
    if steps.Update in kinds:
        names |= existing.intersection(facts.servers_in_state) - set(NODES)
    return names


@pytest.mark.sampled
@sampling.examples(300)
@hypothesis.given(any_facts(), any_options)
def test_a_plan_touches_only_our_servers_and_erases_only_what_it_lists(
    facts: Facts, options: Options
) -> None:
    plan = plan_rebuild(facts, options)
    touched = {name for step in plan.steps for name in getattr(step, "servers", ())}
    assert touched | erased(facts, plan) <= set(facts.survey.losses.servers)

    lines = [line for step in plan.steps for line in step.describe()]
    listed = {text.partition(",")[0] for label, text in lines if label in ("reinstall", "delete")}
    assert listed == erased(facts, plan)
    if listed.intersection(NODES):
        assert plan.stops_servers, "the operator must type the stack's name"
        assert not facts.vendors.errors
    if listed.difference(NODES):
        assert options.allow_danger
    if plan.obstacles:
        assert (listed, plan.stops_servers) == (set(), False)


@pytest.mark.sampled
@sampling.examples(300)
@hypothesis.given(any_facts(), any_options)
def test_dead_nodes_leave_dns_first_in_any_plan_but_dns_is_never_emptied(
    facts: Facts, options: Options
) -> None:
    records, dead = facts.survey.records, facts.survey.dead.keys()

    def serving(host: str) -> set[str]:
        return {node_of_record(item) for item in records if item.name == host}

    before = {host: serving(host) for host in HOSTS}
    first = next(iter(plan_rebuild(facts, options).steps), None)
    if isinstance(first, steps.TakeOutOfDns):
        for renamed, name in renames_to_take_out(records, first.dead, facts.survey.alive):
            renamed.name = name
    for host in HOSTS:
        assert serving(host) or not before[host]
        assert serving(host) >= before[host] - dead
        if {node_of_record(item) for item in records if item.name.endswith(host)} - dead:
            assert serving(host).isdisjoint(dead)
