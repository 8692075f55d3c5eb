"""What protects the users of the old cluster from the new one."""

from __future__ import annotations

import shutil

import pytest

from tests.honeydue.ops.moving.two_clusters import TwoClusters, image_of
from tests.support.fake_production import FakeProduction
from tests.support.fake_program import FakeProgram


def test_a_move_stops_nothing_if_the_registry_has_lost_the_workers_image(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    """No new node has pulled it, because the worker first runs there after the move."""
    FakeProgram(prod).up({})
    shutil.rmtree(prod.registry / "honeydue-worker")

    prod.refuses("move --yes --allow-danger --force", "has lost the image of worker")

    assert clusters.serving == {"old"}


def test_a_deploy_that_may_migrate_the_shared_database_is_dangerous(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    program = FakeProgram(prod)
    program.up({})
    prod.refuses("deploy bbbbbbb --yes", "DANGER: this deploy may migrate")
    program.edit({"services.api.memory": "1Gi"})
    assert prod.ops("deploy --settings-only --dry-run") == 0
    assert "DANGER" not in prod.output
    assert clusters.serving == {"old"}


@pytest.mark.parametrize(
    ("updated", "is_up", "is_dangerous"),
    [("api", True, False), ("worker", True, True), ("api", False, True)],
)
def test_code_that_the_old_cluster_runs_has_already_migrated_the_database(
    prod: FakeProduction, clusters: TwoClusters, updated: str, is_up: bool, is_dangerous: bool
) -> None:
    """The new cluster's worker is stopped, so it migrates nothing."""
    FakeProgram(prod).up({"services.worker.secrets": "all"})
    clusters.old.pod_spec(updated)["containers"][0]["image"] = image_of(updated, ":bbbbbbb")
    clusters.old.is_up = is_up
    assert prod.ops("deploy bbbbbbb --dry-run") == 0
    assert ("DANGER: this deploy may migrate" in prod.output) == is_dangerous


@pytest.mark.parametrize("service", ["api", "worker"])
def test_a_move_stops_a_service_for_good_only_with_consent(
    prod: FakeProduction, clusters: TwoClusters, service: str
) -> None:
    prod.edit({f"honeydue:services.{service}.replicas": 0})
    clusters.new.scale(service, 0)
    prod.refuses("move --yes", f"DANGER: {service} will stay stopped")
    clusters.old.scale(service, 0)
    prod.ops("move", typed=["n"])
    assert "DANGER" not in prod.output
