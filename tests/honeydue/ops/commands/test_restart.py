"""Test the steps of `ops restart`."""

from __future__ import annotations

import re

from tests.support.fake_production import FakeProduction
from tests.support.fake_workloads import add_deployment


def test_a_failed_restart_reports_the_cause_and_releases_the_lock(prod: FakeProduction) -> None:
    add_deployment(prod, "api")["status"]["updatedReplicas"] = 1

    assert prod.ops("restart api") == 4

    assert re.search(r"has made no progress.*\s+fix: .*ops status", prod.output)
    assert [method for method, _, _ in prod.cluster.requests] == ["POST", "PATCH", "DELETE"]


def test_a_service_that_would_get_no_new_pods_is_refused(prod: FakeProduction) -> None:
    add_deployment(prod, "api")
    add_deployment(prod, "stopped")["spec"]["replicas"] = 0
    add_deployment(prod, "canary")["spec"]["paused"] = True

    prod.refuses("restart apu", "one of api")
    prod.refuses("restart stopped", "no running service")
    prod.refuses("restart canary", "paused")

    assert "PATCH" not in [method for method, _, _ in prod.cluster.requests]
