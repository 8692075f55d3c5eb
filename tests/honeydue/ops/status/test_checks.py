"""Single checks of `ops status`."""

from __future__ import annotations

import json
from collections.abc import Iterable
from datetime import UTC, datetime
from typing import Any

import pytest
from lightkube.resources.apps_v1 import Deployment
from lightkube.resources.core_v1 import Pod

from honeydue.clients.kubernetes.client import NAME
from honeydue.diagnostics.diagnosis import Objects
from honeydue.diagnostics.urls import UrlResult
from honeydue.health.findings import Finding, Kind
from honeydue.ops.pulumi.backend import UpdateSummary
from honeydue.ops.status import checks, site
from honeydue.ops.status.readings import Line, Readings
from honeydue.release.drift.detection import Drift
from honeydue.release.history.origin import Origin
from tests.support import releases
from tests.support.fake_cluster import FakeCluster, ago, pod, typed
from tests.support.fake_production import CONFIG, FakeProduction, deployed
from tests.support.fake_pulumi import secure, with_settings


def running(name: str, log: str = "", minutes: float = 60) -> FakeCluster:
    """Return a cluster with one pod, which started the given minutes ago."""
    item = pod(name, "honeydue-1", **{NAME: name})
    item["metadata"]["creationTimestamp"] = ago(minutes=minutes)
    container = {"state": {"running": {"startedAt": ago(minutes=minutes)}}}
    item["status"] |= {"podIP": "10.42.0.5", "containerStatuses": [container]}
    cluster = FakeCluster(pods=[item])
    cluster.others[f"{name}/log"] = log
    return cluster


def readings_of(prod: FakeProduction, cluster: FakeCluster) -> Readings:
    listed = Objects(pods=cluster.all(Pod))
    return Readings(prod.stack, state=prod.stack.backend.state(), cluster=cluster, objects=listed)


def findings(lines: Iterable[Line]) -> list[Finding]:
    return [line for line in lines if isinstance(line, Finding)]


def test_a_stack_file_without_another_clones_change_needs_a_pull(prod: FakeProduction) -> None:
    def fixes() -> list[str]:
        return [found["fix"] for found in prod.findings() if found["about"] == prod.file.name]

    path, value = "honeydue:secrets.TRIAL", "a-planted-canary"
    before = releases.Production(deployed("aaaaaaa"))
    theirs = before.plan(with_settings(CONFIG, {path: value}), Origin("runner@ci", "CI"))
    prod.set_history(before.run(theirs).history)
    assert fixes() == [f"git -C {prod.folder} pull --autostash"]
    assert not prod.plaintext(value)

    prod.edit({path: secure(value)})
    assert fixes() == []


@pytest.mark.parametrize(("changes", "kinds"), [({"update": 1}, [Kind.DRIFT]), ({"same": 9}, [])])
def test_drift_that_a_refresh_has_recorded_is_still_reported(
    prod: FakeProduction, changes: dict[Any, int], kinds: list[Kind]
) -> None:
    refresh = UpdateSummary(
        "refresh", datetime.now(UTC), "", {}, {}, "succeeded", resource_changes=changes
    )
    lines = checks.STACK_CHECKS["the release"](Readings(prod.stack, updates=[refresh]))
    assert [finding.kind for finding in findings(lines)] == kinds


@pytest.mark.parametrize(
    ("status", "kind"), [(0, Kind.RELEASE), (500, Kind.RELEASE), (404, Kind.ROUTE)]
)
def test_a_failing_url_is_blamed_on_the_release_unless_it_has_no_route(
    prod: FakeProduction, status: int, kind: Kind
) -> None:
    """A redirect loop has no status."""
    result = UrlResult("api", "https://api.myhoneydue.com/", status, 0, "an error")
    (finding,) = site.report_broken_urls(Readings(prod.stack, url_results=[result]))
    assert (finding.kind, finding.service) == (kind, "api")


@pytest.mark.parametrize(
    ("status", "clients", "blamed"),
    [(200, 2, []), (499, 2, [(Kind.RELEASE, "api", True)]), (499, 1, [(Kind.OTHER, "", False)])],
)
def test_requests_that_hang_until_cloudflare_gives_up_are_blamed_on_their_service(
    prod: FakeProduction, status: int, clients: int, blamed: list[tuple[Kind, str, bool]]
) -> None:
    entry = {
        "StartUTC": ago(minutes=2),
        "Duration": 100e9 if status == 499 else 1e6,
        "DownstreamStatus": status,
        "ServiceAddr": "10.42.0.5:8000",
        "ServiceName": "honeydue-api-http@kubernetes",
    }
    entries = [entry | {"ClientHost": f"192.0.2.{number % clients}"} for number in range(10)]
    traefik = running("traefik", "\n".join(map(json.dumps, entries)))
    readings = readings_of(prod, running("api"))
    readings.cluster = traefik
    lines = checks.CLUSTER_CHECKS["requests"](readings)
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
    prod: FakeProduction,
    used: int,
    replica: str,
    expected: list[Any],
) -> None:
    info = (
        f"maxmemory:{100 * 2**20}\r\nused_memory:{used * 2**20}\r\nmem_not_counted_for_evict:0\r\n"
        "maxmemory_policy:noeviction\r\naof_last_write_status:ok\r\n"
        f"slave0:{replica}\r\nmaster_repl_offset:7\r\n# Keyspace\r\n"
    )
    prod.install_tool("kubectl", f"echo '{info}'")
    cluster = running("redis")
    copy = typed(Pod, pod("standby", "honeydue-2", **{NAME: "redis-standby"}))
    standby = typed(Deployment, {"metadata": {"name": "redis-standby"}})
    objects = Objects(pods=[*cluster.all(Pod), copy], deployments=[standby])
    lines = checks.CLUSTER_CHECKS["Redis"](
        Readings(prod.stack, objects=objects, cluster=prod.stack.connect())
    )
    assert [finding.critical for finding in findings(lines)] == [row[0] for row in expected]


@pytest.mark.parametrize(("hours", "warnings"), [(1, 1), (25, 0)])
def test_a_damaged_redis_file_is_a_warning_for_a_day(
    prod: FakeProduction, hours: int, warnings: int
) -> None:
    """test_redis_sh.py shows that the script logs this line."""
    cluster = running("redis", "damaged file: its end could not be read\n", hours * 60)
    lines = checks.CLUSTER_CHECKS["Redis data"](readings_of(prod, cluster))
    assert [finding.critical for finding in findings(lines)] == [False] * warnings


@pytest.mark.parametrize(("host", "count"), [("api", 1), ("old", 0)])
def test_a_route_that_an_unfinished_run_has_replaced_is_no_manual_change(
    prod: FakeProduction, host: str, count: int
) -> None:
    before = releases.Production(deployed("aaaaaaa"))
    prod.set_history(
        before.run(before.plan(CONFIG | {"honeydue:release": "bbbbbbb"}), "fails").history
    )
    rule = {"host": f"{host}.myhoneydue.com", "http": {"paths": [{"path": "/"}]}}
    ingress = {"metadata": {"name": host}, "spec": {"rules": [rule]}}
    readings = readings_of(prod, FakeCluster())
    readings.drifts = [Drift("Ingress", "", ingress, {}, urn=":Ingress$")]
    assert len(findings(checks.CLUSTER_CHECKS["objects"](readings))) == count
