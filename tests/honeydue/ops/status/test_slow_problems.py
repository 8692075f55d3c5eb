"""Problems that grow over weeks are warnings, in status and in the heartbeat alike."""

from __future__ import annotations

from datetime import UTC, datetime

import pytest

from honeydue.advice import format_fix
from honeydue.clients.kubernetes.client import NAME
from honeydue.config.versions import SUPPORTED_UNTIL
from honeydue.ops.status import health
from honeydue.production.alerts.monitor import Monitor, MonitorConfig
from tests.support.fake_cluster import ago, pod
from tests.support.fake_production import FakeProduction


def warnings(prod: FakeProduction, about: str) -> list[str]:
    """Return the fixes that status and the heartbeat agree on."""
    config = MonitorConfig(
        cluster="",
        stack="",
        nodes=[],
        deployments=[],
        urls=[],
        redis=None,
        expiries=[],
        k3s_support=SUPPORTED_UNTIL,
    )
    problems = Monitor(config, prod.cluster.text).problems(datetime.now(UTC))
    fixes = [
        format_fix(problem.fix)
        for problem in problems
        if problem.about == about and not problem.critical
    ]
    findings = [found for found in health.read(prod.stack).findings if found.about == about]
    assert [(format_fix(found.fix), found.critical) for found in findings] == [
        (fix, False) for fix in fixes
    ]
    return fixes


@pytest.mark.parametrize("reason", ["OOMKilled", "Evicted"])
@pytest.mark.parametrize(("hours", "count"), [(1, 1), (25, 0)])
def test_killed_pods_are_one_warning_for_a_day(
    prod: FakeProduction, reason: str, hours: int, count: int
) -> None:
    for name in ("worker-1", "worker-2"):
        worker = pod(name, "honeydue-1", **{NAME: "worker"})
        worker["metadata"]["creationTimestamp"] = ago(hours=300)
        if reason == "Evicted":
            condition = {"type": "Ready", "status": "False", "lastTransitionTime": ago(hours=hours)}
            worker["status"] = {"phase": "Failed", "reason": reason, "conditions": [condition]}
        else:
            last = {
                "reason": reason,
                "startedAt": ago(hours=hours + 2),
                "finishedAt": ago(hours=hours),
            }
            container = {"ready": True, "restartCount": 200, "lastState": {"terminated": last}}
            container["state"] = {"running": {"startedAt": ago(hours=hours)}}
            worker["status"]["containerStatuses"] = [container]
        prod.cluster.pods.append(worker)
    assert len(warnings(prod, "worker")) == count


def test_the_suggested_upgrade_clears_the_warning_about_missing_patches(
    prod: FakeProduction,
) -> None:
    for name, days in (("honeydue-1", 59), ("honeydue-2", 61)):
        prod.cluster.listed[name]["metadata"]["creationTimestamp"] = ago(hours=24 * days)
    for node in prod.cluster.listed.values():
        node["status"]["nodeInfo"]["kubeletVersion"] = "v1.36.6+k3s1"  # the newest patch
    assert warnings(prod, "honeydue-2") == ["ops nodes upgrade"]
    assert prod.ops("nodes upgrade --yes") == 0
    assert warnings(prod, "honeydue-2") == []


def test_an_evicted_pod_is_reported_with_the_kubelets_message(prod: FakeProduction) -> None:
    message = 'Usage of EmptyDir volume "tmp" exceeds the limit'
    worker = pod("worker-1", "honeydue-1", **{NAME: "worker"})
    worker["metadata"]["creationTimestamp"] = ago(hours=1)
    worker["status"] = {"phase": "Failed", "reason": "Evicted", "message": message}
    prod.cluster.pods.append(worker)
    findings = health.read(prod.stack).findings
    assert [found.cause for found in findings if found.about == "worker"] == [message]
