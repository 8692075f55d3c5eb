"""Test which nodes leave DNS, for any combination of what the sources report."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

import hypothesis
import pytest
from hypothesis import strategies

from honeydue.clients.kubernetes.nodes import Node
from honeydue.errors import UnreachableError
from honeydue.health.records import node_of_record, renames_to_take_out
from honeydue.ops.cluster.losses import Losses
from honeydue.ops.cluster.survey import Survey
from tests.support import sampling
from tests.support.dns_records import record
from tests.support.fake_production import NODES

NAMES: Final = [*NODES, "honeydue-4"]
HOSTS: Final = ("api.test", "admin.test")
DOWN: Final = UnreachableError("no response")
rarely = strategies.sampled_from([False] * 5 + [True])


@strategies.composite
def any_survey(draw: strategies.DrawFn) -> Survey:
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
    return survey


@pytest.mark.sampled
@sampling.examples(300)
@hypothesis.given(any_survey())
def test_dead_nodes_leave_dns_but_dns_is_never_emptied(survey: Survey) -> None:
    records, dead = survey.records, survey.dead.keys()

    def serving(host: str) -> set[str]:
        return {node_of_record(item) for item in records if item.name == host}

    before = {host: serving(host) for host in HOSTS}
    for renamed, name in renames_to_take_out(records, survey.to_take_out, survey.alive):
        renamed.name = name
    for host in HOSTS:
        assert serving(host) or not before[host]
        assert serving(host) >= before[host] - dead
        if {node_of_record(item) for item in records if item.name.endswith(host)} - dead:
            assert serving(host).isdisjoint(dead)
