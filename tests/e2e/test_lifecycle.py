"""The end-to-end test of `make test`: a deploy and a rollback on the real engine."""

from __future__ import annotations

import json
from datetime import datetime
from functools import partial

import pytest

from tests.e2e.setups import (
    one_node,
)
from tests.support.actions import SET, templates
from tests.support.operator import OPS, Operator
from tests.support.user import User

pytestmark = [pytest.mark.cluster, pytest.mark.production(setup=partial(one_node, api_replicas=2))]


def seconds_between_the_new_pods(operator: Operator) -> float:
    """Return the seconds between the creation of the first and the last new api pod.

    In a rolling update, each pod must be ready for five seconds before the next one is created.
    """
    words = ("get", "pods", "-l", "app.kubernetes.io/name=api", "--output=json")
    pods = json.loads(operator.must("kubectl", "-n", "honeydue", *words))["items"]
    times = sorted(datetime.fromisoformat(pod["metadata"]["creationTimestamp"]) for pod in pods)
    return (times[-1] - times[-2]).total_seconds()


def test_a_deploy_applies_code_and_settings_and_a_rollback_reverts_both(
    operator: Operator, user: User
) -> None:
    git = ("git", "-C", str(operator.home / "app"), "-c", "user.name=a", "-c", "user.email=a@b.c")
    operator.must(*git, "commit", "--quiet", "--allow-empty", "--message=second")
    second = operator.must(*git, "rev-parse", "--short=7", "HEAD").strip()
    user.soon(lambda: user.statuses() == {200})
    before, pods = operator.settings(), templates(operator)
    operator.must(*SET, "honeydue:environment.EMAIL_PORT", "2525")
    operator.must(*OPS, "deploy", second, "--yes")
    assert operator.settings()["honeydue:release"] == second
    assert templates(operator) != pods
    operator.must(*OPS, "rollback", "--yes")
    assert templates(operator) == pods
    assert seconds_between_the_new_pods(operator) < 5, "they start at once"
    assert operator.settings()["honeydue:release"] == before["honeydue:release"]
    assert operator.settings()["honeydue:environment"] == before["honeydue:environment"]
    assert operator.changes() == {}
