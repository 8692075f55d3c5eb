"""Test the resource usage warnings of `ops status`."""

from __future__ import annotations

import json
from typing import Any
from unittest import mock

from honeydue.ops.status import usage
from honeydue.ops.status.readings import Readings
from tests.support.boots import boot, k3s
from tests.support.fake_cluster import FakeCluster

GB, MIB = 10**9, 2**20


def memory(used: int, limit: int) -> dict[str, Any]:
    return {"memory": {"workingSetBytes": used, "availableBytes": limit - used}}


def summary(free: int, used: float) -> dict[str, Any]:
    """Build a kubelet v1.34 stats summary with `free` GB of disk and `used` GB of memory."""
    disk = {"availableBytes": free * GB, "capacityBytes": 80 * GB}
    return {"node": {**memory(int(used * GB), 8 * GB), "fs": disk}}


def warnings(node: Any = None, etcd: str = "") -> dict[str, str]:
    """Return the usage warnings for honeydue-1 and etcd."""
    size = (
        f'# …\napiserver_storage_size_bytes{{storage_cluster_id="etcd-0"}} {etcd}\n' if etcd else ""
    )
    summary = json.dumps(node) if node else ""
    cluster = FakeCluster()
    cluster.others = {"/metrics": size, "stats/summary": summary}
    findings = usage.check(
        Readings(mock.Mock(), cluster=cluster, nodes=[cluster.nodes()["honeydue-1"]])
    )
    return {finding.about: finding.cause for finding in findings}


def test_status_warns_of_nearly_full_disks_memory_and_etcd() -> None:
    assert set(warnings(summary(16, 6), "1.3e+09")) == {"honeydue-1's disk", "etcd"}
    assert set(warnings(summary(40, 7.8))) == {"honeydue-1's memory"}


def test_healthy_or_unreachable_cluster_gets_no_usage_warning() -> None:
    assert warnings(summary(40, 4), "5e+07") == {}
    assert warnings() == {}


def test_usage_warning_matches_the_kubelets_eviction_thresholds() -> None:
    (evictions,) = [
        argument for argument in k3s(boot(1))["kubelet-arg"] if "eviction-hard" in argument
    ]
    assert f"imagefs.available<{1 - usage.DISK:.0%}" in evictions
    assert f"memory.available<{usage.FREE_MEMORY // MIB}Mi" in evictions
