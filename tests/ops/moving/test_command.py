"""Test when `ops move` switches users, stops workers and copies tasks."""

from __future__ import annotations

from typing import Any

import pytest

from tests.support.fake_move import Clusters
from tests.support.fake_production import HOST, NODES, OLD_CLUSTER, SERVER, FakeProduction


@pytest.fixture
def clusters(prod: FakeProduction, monkeypatch: pytest.MonkeyPatch) -> Clusters:
    """Provide a finished move: the new cluster has the users and runs the worker."""
    monkeypatch.setattr("time.sleep", lambda _: None)
    both = Clusters(prod)
    both.new.scale("worker", 1)
    worker = {"build": {"target": "worker"}, "singleton": True, "calls": ["redis"]}
    move = {"users": "new", "worker": "new", "kubeconfig": "old.json"}
    prod.edit(
        {
            "honeydue:services.worker": worker,
            "honeydue:move": move | {"workers": {"worker": "worker"}},
        }
    )
    prod.clouds.add_record(f"old-{HOST}", "203.0.113.9", OLD_CLUSTER)
    return both


def serving(prod: FakeProduction) -> list[Any]:
    return [record["content"] for record in prod.snapshot()["records"] if record["name"] == HOST]


def test_tasks_are_copied_only_while_no_worker_runs_and_no_other_change_is_applied(
    prod: FakeProduction, clusters: Clusters
) -> None:
    prod.pulumi.steps = [("update", SERVER, "honeydue-1")]

    assert prod.ops("move --back --yes") == 0

    copy = "copy from new"
    assert clusters.steps == [copy, copy, "stop new worker", copy, copy, "start old worker"]
    assert serving(prod) == ["203.0.113.9"]
    assert [prod.setting(f"honeydue:move.{key}") for key in ("users", "worker")] == ["old", "old"]
    assert not prod.pulumi.updates


@pytest.mark.usefixtures("clusters")
def test_the_state_is_updated_although_the_heartbeat_gets_other_hosts(prod: FakeProduction) -> None:
    prod.pulumi.steps = [("update", "kubernetes:apps/v1:Deployment", "heartbeat")]
    assert prod.ops("move --back --yes") == 0
    assert prod.pulumi.updates


def test_a_repeated_move_does_not_restore_sessions_that_have_ended(
    prod: FakeProduction, clusters: Clusters
) -> None:
    assert prod.ops("move --yes") == 0

    assert clusters.steps == ["stop new worker", "copy from old", "start new worker"], "only tasks"
    assert prod.in_dns() == NODES


def test_nothing_moves_without_consent_or_beside_another_command(
    prod: FakeProduction, clusters: Clusters
) -> None:
    assert prod.refuses("move --back", ["n"])
    prod.hold_lock()
    assert prod.refuses("move --back --yes")
    assert clusters.steps == []


def test_the_old_redis_data_is_not_abandoned_unasked(
    prod: FakeProduction, clusters: Clusters
) -> None:
    clusters.old.is_up = False
    assert prod.refuses("move --yes")
    assert prod.refuses("move --back --old-is-lost --yes")


def test_users_are_not_moved_to_a_cluster_that_cannot_serve_them(
    prod: FakeProduction, clusters: Clusters
) -> None:
    clusters.new.scale("api", 0)
    assert prod.refuses("move --yes")
    assert clusters.steps == []
