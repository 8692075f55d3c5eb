"""Version 3.6 could create a cluster whose Traefik does not start with today's values."""

from __future__ import annotations

import pytest

from honeydue.ops.cluster.production_state import plan_for, read_production
from tests.support.fake_production import FakeProduction
from tests.support.fake_pulumi import REQUESTS


@pytest.fixture(params=["v1.35.7+k3s1", "v1.36.3+k3s1"])
def old(prod: FakeProduction, request: pytest.FixtureRequest) -> FakeProduction:
    for node in prod.cluster.listed.values():
        node["status"]["nodeInfo"]["kubeletVersion"] = request.param
    prod.edit({"honeydue:k3s": f"{request.param}@sha256:{'0' * 64}"})
    return prod


def test_a_deploy_is_refused_until_the_nodes_are_upgraded(old: FakeProduction) -> None:
    old.refuses("deploy bbbbbbb --yes", "fix: ops nodes upgrade")
    before = read_production(old.stack)

    assert old.ops("nodes upgrade --yes") == 0

    plan_for(old.stack, before, REQUESTS[-1].operation)  # The upgrade's preview is not refused.
    assert old.ops("deploy --settings-only --yes") == 0


def test_status_and_a_rollback_still_work(old: FakeProduction) -> None:
    old.deploy("bbbbbbb", "aaaaaaa")
    old.findings()
    assert "too old" not in old.output
    assert old.ops("rollback --yes") == 0
