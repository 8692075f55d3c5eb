"""Single checks of `ops status`, on a snapshot that needs no Pulumi."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Final

import pytest
from lightkube.resources.apps_v1 import Deployment
from lightkube.resources.core_v1 import Pod

from honeydue import suggest
from honeydue.clients.kubernetes.client import HEARTBEAT, NAME
from honeydue.diagnostics.diagnosis import Finding, Kind, Objects
from honeydue.diagnostics.urls import UrlResult
from honeydue.release.history.history import Origin
from ops.pulumi.backend import Update
from ops.status import checks
from ops.status.snapshot import Snapshot
from tests.support.fake_cluster import FakeCluster, pod, typed
from tests.support.fake_stack import FakeStack
from tests.support.releases import FIRST, after, edited

ALERTS: Final = {"urgentUrl": "https://hc-ping.com/s3cret", "warningUrl": "https://hc-ping.com/b"}
CI: Final = Origin("runner@ci", "CI")


@pytest.fixture
def stack(tmp_path: Path) -> FakeStack:
    return FakeStack(tmp_path)


@pytest.fixture(scope="module")
def unedited(tmp_path_factory: pytest.TempPathFactory) -> FakeStack:
    """Provide a shared stack, because writing its file is slow."""
    return FakeStack(tmp_path_factory.mktemp("stack"))


def ago(minutes: float) -> str:
    return f"{datetime.now(UTC) - timedelta(minutes=minutes):%Y-%m-%dT%H:%M:%SZ}"


def running(name: str, log: str = "", minutes: float = 60, **metadata: str) -> FakeCluster:
    """Return a cluster with one pod, which started the given minutes ago."""
    item = pod(name, "honeydue-1", **{NAME: name})
    item["metadata"] |= {"creationTimestamp": ago(minutes), **metadata}
    container = {"state": {"running": {"startedAt": ago(minutes)}}}
    item["status"] |= {"podIP": "10.42.0.5", "containerStatuses": [container]}
    cluster = FakeCluster(pods=[item])
    cluster.others[f"{name}/log"] = log
    return cluster


def snapshot_of(stack: FakeStack, cluster: FakeCluster) -> Snapshot:
    listed = Objects(pods=cluster.all(Pod))
    return Snapshot(stack, state={"resources": []}, cluster=cluster, objects=listed)


def findings(lines: Iterable[checks.Line]) -> list[Finding]:
    return [line for line in lines if isinstance(line, Finding)]


@pytest.mark.gate
@pytest.mark.parametrize(
    ("minutes", "undelivered", "warnings"), [(0, {}, 0), (0, {"urgent": "HTTP 404"}, 1), (9, {}, 1)]
)
def test_alerts_that_are_not_delivered_are_a_warning_without_their_url(
    stack: FakeStack, minutes: int, undelivered: dict[str, str], warnings: int
) -> None:
    stack.edit({"alerts": ALERTS})
    stack.fake.production = after({"alerts": ALERTS})
    log = json.dumps({"time": ago(minutes), "problems": [], "undelivered": undelivered})
    snapshot = snapshot_of(stack, running(HEARTBEAT, log, namespace=HEARTBEAT))
    lines = list(checks.STACK_CHECKS["alerts"](snapshot))
    assert [finding.critical for finding in findings(lines)] == [False] * warnings
    assert "s3cret" not in str(lines)


@pytest.mark.gate
@pytest.mark.parametrize(("setting", "warnings"), [(None, 1), ("false", 0)])
def test_missing_alerts_are_a_warning_until_they_are_turned_off(
    stack: FakeStack, setting: str | None, warnings: int
) -> None:
    stack.edit({"alerts": setting})
    lines = checks.STACK_CHECKS["alerts"](snapshot_of(stack, FakeCluster()))
    assert [finding.critical for finding in findings(lines)] == [False] * warnings


@pytest.mark.gate
def test_a_stack_file_without_another_clones_change_needs_a_pull(stack: FakeStack) -> None:
    def fixes() -> list[str]:
        lines = checks.STACK_CHECKS["the stack file"](snapshot_of(stack, FakeCluster()))
        return [finding.fix for finding in findings(lines)]

    theirs = {"secrets.TRIAL": "a-planted-canary"}
    stack.fake.production = after({}).run(after({}).plan(edited(FIRST, theirs), CI))
    assert fixes() == [suggest.git_pull()]
    stack.edit(theirs)
    assert fixes() == []


@pytest.mark.parametrize(("changes", "kinds"), [({"update": 1}, [Kind.DRIFT]), ({"same": 9}, [])])
def test_drift_that_a_refresh_has_recorded_is_still_reported(
    unedited: FakeStack, changes: dict[Any, int], kinds: list[Kind]
) -> None:
    refresh = Update(
        "refresh", datetime.now(UTC), "", {}, {}, "succeeded", resource_changes=changes
    )
    lines = checks.STACK_CHECKS["the release"](Snapshot(unedited, updates=[refresh]))
    assert [finding.kind for finding in findings(lines)] == kinds


@pytest.mark.parametrize(
    ("status", "kind"), [(0, Kind.RELEASE), (500, Kind.RELEASE), (404, Kind.ROUTE)]
)
def test_a_failing_url_is_blamed_on_the_release_unless_it_has_no_route(
    unedited: FakeStack, status: int, kind: Kind
) -> None:
    """A redirect loop has no status."""
    result = UrlResult("api", "https://api.myhoneydue.com/", status, 0, "an error")
    (finding,) = checks.broken_urls(Snapshot(unedited, url_results=[result]))
    assert (finding.kind, finding.service) == (kind, "api")


@pytest.mark.parametrize(
    ("status", "clients", "blamed"),
    [(200, 2, []), (499, 2, [(Kind.RELEASE, "api", True)]), (499, 1, [(Kind.OTHER, "", False)])],
)
def test_requests_that_hang_until_cloudflare_gives_up_are_blamed_on_their_service(
    unedited: FakeStack, status: int, clients: int, blamed: list[tuple[Kind, str, bool]]
) -> None:
    entry = {
        "StartUTC": ago(2),
        "Duration": 100e9 if status == 499 else 1e6,
        "DownstreamStatus": status,
        "ServiceAddr": "10.42.0.5:8000",
        "ServiceName": "honeydue-api-http@kubernetes",
    }
    entries = [entry | {"ClientHost": f"192.0.2.{number % clients}"} for number in range(10)]
    traefik = running("traefik", "\n".join(map(json.dumps, entries)))
    lines = checks.CLUSTER_CHECKS["requests"](snapshot_of(unedited, running("api")), traefik)
    assert [(found.kind, found.service, found.critical) for found in findings(lines)] == blamed


@pytest.mark.parametrize(
    ("used", "replica", "expected"),
    [
        (50, "state=online,offset=7,lag=0", []),
        (100, "state=online,offset=7,lag=0", [(True, {"honeydue:redis.memory": "200Mi"})]),
        (50, "", [(False, None)]),
    ],
    ids=["healthy", "full", "without a copy"],
)
def test_a_full_redis_is_an_outage_and_a_missing_copy_is_a_warning(
    unedited: FakeStack,
    monkeypatch: pytest.MonkeyPatch,
    used: int,
    replica: str,
    expected: list[Any],
) -> None:
    info = (
        f"maxmemory:{100 * 2**20}\r\nused_memory:{used * 2**20}\r\nmem_not_counted_for_evict:0\r\n"
        "maxmemory_policy:noeviction\r\naof_last_write_status:ok\r\n"
        f"slave0:{replica}\r\nmaster_repl_offset:7\r\n"
    )
    response = subprocess.CompletedProcess([], 0, info.encode())
    monkeypatch.setattr("ops.status.usage.kubectl", lambda *_, **__: response)
    cluster = running("redis")
    copy = typed(Pod, pod("standby", "honeydue-2", **{NAME: "redis-standby"}))
    standby = typed(Deployment, {"metadata": {"name": "redis-standby"}})
    objects = Objects(pods=[*cluster.all(Pod), copy], deployments=[standby])
    lines = checks.CLUSTER_CHECKS["Redis"](Snapshot(unedited, objects=objects), cluster)
    assert [(finding.critical, finding.change) for finding in findings(lines)] == expected


@pytest.mark.parametrize(("hours", "warnings"), [(1, 1), (25, 0)])
def test_a_damaged_redis_file_is_a_warning_for_a_day(
    unedited: FakeStack, hours: int, warnings: int
) -> None:
    """test_redis_sh.py shows that the script logs this line."""
    cluster = running("redis", "damaged file: its end could not be read\n", hours * 60)
    lines = checks.CLUSTER_CHECKS["Redis data"](snapshot_of(unedited, cluster), cluster)
    assert [finding.critical for finding in findings(lines)] == [False] * warnings
