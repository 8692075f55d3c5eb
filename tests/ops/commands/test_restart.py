"""Test the steps of `ops restart`."""

from __future__ import annotations

from pathlib import Path
from unittest import mock

import pytest

from honeydue.errors import OpsError, ReleaseError
from ops.commands.restart import restart
from tests.support.fake_production import FakeProduction
from tests.support.fake_stack import FakeStack


@pytest.fixture
def stack(tmp_path: Path) -> FakeStack:
    fake = FakeStack(tmp_path)
    for name, replicas, paused in (("api", 2, False), ("stopped", 0, False), ("canary", 2, True)):
        spec = {"replicas": replicas, "paused": paused}
        fake.api.others[f"deployments/{name}"] = {"metadata": {"name": name}, "spec": spec}
    return fake


def test_a_failed_restart_reports_the_cause_and_releases_the_lock(stack: FakeStack) -> None:
    with (
        mock.patch("honeydue.application.rollout.wait", side_effect=ReleaseError("it crashes")),
        pytest.raises(OpsError, match=r"it crashes\s+fix: .*ops status"),
    ):
        restart(stack, "api")
    assert [method for method, _, _ in stack.api.requests] == ["POST", "PATCH", "DELETE"]
    assert stack.api.requests[1][1].endswith("/deployments/api?fieldManager=kubectl-rollout")
    assert stack.changes == ["api"]


@pytest.mark.parametrize(
    ("service", "cause"), [("apu", "one of api"), ("stopped", "no running"), ("canary", "paused")]
)
def test_a_service_that_would_get_no_new_pods_is_refused(
    stack: FakeStack, service: str, cause: str
) -> None:
    with pytest.raises(OpsError, match=cause):
        restart(stack, service)
    assert "PATCH" not in [method for method, _, _ in stack.api.requests]


def test_no_pod_is_replaced_beside_another_command(prod: FakeProduction) -> None:
    prod.cluster.others["deployments/api"] = {"metadata": {"name": "api"}, "spec": {"replicas": 1}}
    prod.pulumi.lock = "anna@laptop (pid 1)"
    prod.refuses("restart api", "has locked the stack")
    assert prod.cluster.requests == []
