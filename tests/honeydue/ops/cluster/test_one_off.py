"""Test what a one-off pod deletes, where its secrets are, and how it is judged."""

from __future__ import annotations

import json

from tests.support.fake_production import FakeProduction
from tests.support.fake_workloads import (
    DATABASE_PASSWORD,
    OneOffPods,
    add_database,
    ended,
    in_state,
)


def test_psql_has_its_password_in_a_secret_that_does_not_outlive_its_pod(
    prod: FakeProduction,
) -> None:
    add_database(prod)
    pods = OneOffPods(prod, code=3)

    assert prod.ops("database psql") == 3

    (manifest,) = pods.created
    assert DATABASE_PASSWORD not in json.dumps(manifest)
    assert manifest["spec"]["restartPolicy"] == "Never", "the command must not run twice"
    creation, adoption, _ = (body for _, path, body in prod.cluster.requests if "/secrets" in path)
    assert DATABASE_PASSWORD in creation["stringData"].values()
    (owner,) = adoption["metadata"]["ownerReferences"]
    assert owner["uid"] == manifest["metadata"]["name"]
    assert not [name for name in prod.cluster.others if name.startswith("secrets/")]
    assert prod.cluster.pods == []
    assert not prod.plaintext(DATABASE_PASSWORD)


def test_only_one_off_pods_that_ended_long_ago_are_deleted(prod: FakeProduction) -> None:
    add_database(prod)
    OneOffPods(prod)
    kept = [
        in_state("api-run-running", "api.run", running={}),
        ended("api-run-being-read", "api.run", minutes=5),
        ended("api-pre-deploy-failed", "api-pre-deploy", minutes=60),
    ]
    prod.cluster.pods = [*kept, ended("api-run-abandoned", "api.run", minutes=60)]

    prod.ops("database psql")

    assert prod.cluster.pods == kept
