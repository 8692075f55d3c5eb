"""Each finding of `ops status` and of the heartbeat has a row here, so none can vanish unnoticed.

The kinds of pod failure are rows of test_diagnosis.py, and the move has a table of its own.
"""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from email.message import Message
from functools import partial
from io import BytesIO
from typing import Final, NamedTuple
from urllib.error import HTTPError

import httpx2
import pytest

from honeydue.config.versions import SUPPORTED_UNTIL
from honeydue.production.alerts.expiries import list_expiries
from honeydue.production.alerts.monitor import Monitor, MonitorConfig
from honeydue.suggest import Shell
from rehearsal.clouds.http import Listener
from tests.honeydue.ops.status import faults
from tests.honeydue.ops.status.faults import Fault
from tests.support.fake_production import (
    CLOUDFLARE,
    HETZNER,
    HOST,
    NODES,
    REGISTRY,
    SERVER,
    FakeProduction,
)
from tests.support.fake_pulumi import resource
from tests.support.fake_workloads import add_database

URGENT: Final = "urgent"
WARNING: Final = "warning"
BACKUP: Final = "database-backup"
URL: Final = f"https://{HOST}/"


class Row(NamedTuple):
    title: str
    severity: str
    fault: Fault


IN_BOTH: Final = [
    Row("api: users get errors", URGENT, faults.requests(503)),
    Row("api: one client gets errors", WARNING, faults.requests(503, clients=1)),
    Row("api: most requests are slow", WARNING, faults.requests(200, seconds=20)),
    Row("api: keeps restarting", URGENT, faults.kills("api", 3, "Error")),
    Row("api: unavailable", URGENT, faults.no_pods(1, declared=1)),
    Row("api: stopped", URGENT, faults.no_pods(0, declared=1)),
    Row("api: a pod was OOM-killed in the last day", WARNING, faults.kills("api", 1)),
    Row("api: a pod crashed in the last day", WARNING, faults.kills("api", 1, "Error", 3600)),
    Row("api: a pod was evicted in the last day", WARNING, faults.eviction),
    Row("traefik: a pod was OOM-killed in the last day", WARNING, faults.kills("traefik", 2)),
    Row("traefik: keeps restarting", WARNING, faults.kills("traefik", 3, "Error")),
    Row(f"{URL}: fails", URGENT, faults.responds(HOST, 500)),
    Row("Redis: rejects writes", URGENT, faults.redis_info(used_memory=100)),
    Row("Redis: rejects writes", URGENT, faults.redis_info(aof_last_write_status="err")),
    Row("Redis: nearly full", WARNING, faults.redis_info(used_memory=92)),
    Row("Redis's copy: missing", WARNING, faults.redis_info(slave0="")),
    Row("Redis's copy: lagging", WARNING, faults.redis_info(slave0="state=online,offset=7,lag=9")),
    Row("Redis's copy: on the same node", WARNING, faults.standby_beside_redis),
    Row(f"{BACKUP}: job failed", WARNING, faults.cron_job(BACKUP, 0, "Failed")),
    Row(f"{BACKUP}: job has stopped", WARNING, faults.cron_job(BACKUP, 30, "Complete")),
    Row(f"{BACKUP}: job has stopped", WARNING, faults.cron_job(BACKUP, 30, "")),
    Row("honeydue-2's disk: nearly full", WARNING, faults.disk_pressure),
    Row("honeydue-2's disk: nearly full", WARNING, faults.node_event("FreeDiskSpaceFailed")),
    Row(
        "honeydue-2's K3s certificates: expiring",
        WARNING,
        faults.node_event("CertificateExpirationWarning"),
    ),
    Row("honeydue-2: not upgraded for over 60 days", WARNING, faults.old_node),
    Row("security support for K3s v1.28: expired", WARNING, faults.old_k3s),
    Row("the database's CA: expiring", WARNING, faults.expiring_database_ca),
]
IN_THE_HEARTBEAT: Final = [
    Row("honeydue-2: down", URGENT, lambda prod: prod.lose("honeydue-2")),
    Row("api: unavailable", URGENT, lambda prod: prod.cluster.others.pop("deployments/api")),
    Row(f"{URL}: fails", URGENT, faults.outage(HOST)),
    Row(f"{URL}: not checked", WARNING, faults.responds(HOST, 403, {"CF-Mitigated": "challenge"})),
    Row("Redis: check failed", URGENT, faults.unresponsive_redis),
    Row("Redis: check failed", URGENT, faults.truncated_info),
    Row("requests: check failed", WARNING, faults.no_traefik),
    Row("scheduled jobs: check failed", WARNING, faults.forbidden("/cronjobs")),
    Row("traefik: check failed", WARNING, faults.forbidden("/log")),
]
IN_STATUS: Final = [
    # What could not be checked
    Row("Pulumi's state: could not be checked", URGENT, faults.unreachable_backend),
    Row("the cluster: no response", URGENT, faults.unreachable_cluster),
    Row("Hetzner: could not be checked", WARNING, faults.outage(HETZNER)),
    Row("the firewall: could not be checked", WARNING, faults.setting("operator.apiCidrs", ["x"])),
    Row("Cloudflare's API: could not be checked", WARNING, faults.responds(CLOUDFLARE, 403)),
    Row(
        "the registry: could not be checked",
        WARNING,
        faults.together(faults.built_image, faults.outage(REGISTRY)),
    ),
    Row("the database's backups: could not be checked", URGENT, faults.unreadable_bucket),
    Row(
        "drift detection: could not be checked",
        URGENT,
        faults.together(faults.edited_worker(), faults.forbidden("/ingresses")),
    ),
    Row(
        "pods: could not be checked",
        URGENT,
        faults.together(faults.crash_loop("api"), faults.forbidden("/secrets")),
    ),
    Row(f"{URL}: not checked", URGENT, faults.responds(HOST, 403, {"CF-Mitigated": "challenge"})),
    Row("requests: not checked", URGENT, faults.no_traefik),
    Row("Redis: not checked", URGENT, faults.unresponsive_redis),
    Row("Redis: not checked", URGENT, faults.truncated_info),
    Row("Redis: not checked", URGENT, faults.failing_kubectl),
    # Servers and nodes
    Row("the cluster: missing", URGENT, faults.never_deployed),
    Row("the cluster: down", URGENT, faults.half_rebuilt),
    Row("honeydue-2: lost", URGENT, lambda prod: prod.lose("honeydue-2")),
    Row("honeydue-2: off", URGENT, lambda prod: prod.power_off("honeydue-2")),
    Row("honeydue-2: not in service", URGENT, faults.new_server),
    Row("honeydue-2: down", URGENT, lambda prod: prod.crash("honeydue-2")),
    Row("honeydue-2: unhealthy", URGENT, faults.crashed_and_parked),
    Row("honeydue-2: cordoned", WARNING, faults.cordon),
    Row("`nodes upgrade`: unfinished", URGENT, faults.maintenance("upgrade")),
    Row("ConfigMap node-maintenance: invalid", WARNING, faults.maintenance("forged")),
    Row("honeydue-2's disk: 94% full", WARNING, faults.full_disks),
    Row("honeydue-2's memory: 98% full", WARNING, faults.full_memory),
    Row("etcd: 61% full", WARNING, faults.large_etcd),
    Row("Traefik: missing", URGENT, faults.deleted_traefik),
    Row("Traefik: old settings", WARNING, faults.old_traefik),
    # The firewall, DNS and the zone
    Row("the firewall: undeclared rule", WARNING, faults.open_port),
    Row("DNS: changed", URGENT, lambda prod: prod.park("honeydue-2")),
    Row("DNS: edited record", URGENT, faults.edited_record),
    Row("DNS: unknown record", URGENT, lambda prod: prod.clouds.add_record(HOST, "192.0.2.6", "")),
    Row("the zone: wrong SSL mode", URGENT, faults.wrong_ssl_mode),
    Row(
        "the zone: wrong SSL mode",
        URGENT,
        faults.together(faults.managed_zone, faults.wrong_ssl_mode),
    ),
    Row(f"{URL}: no response", URGENT, faults.outage(HOST)),
    # Pods, drift and images
    Row("api: CrashLoopBackOff", URGENT, faults.crash_loop("api")),
    Row("redis-standby: CrashLoopBackOff", WARNING, faults.crash_loop("redis-standby")),
    Row("tools/own: CrashLoopBackOff", WARNING, faults.crash_loop("own", namespace="tools")),
    Row("api: paused for a canary", URGENT, faults.canary),
    Row("api: most requests are refused", WARNING, faults.requests(404)),
    Row("cleanup: job failed", URGENT, faults.failed_scheduled_service),
    Row("shell: still running", WARNING, faults.abandoned_pod),
    Row("worker: scaled manually", WARNING, faults.edited_worker(replicas=5)),
    Row("worker: changed manually", URGENT, faults.edited_worker(minReadySeconds=5)),
    Row("worker: out of sync", WARNING, faults.scaled_by_a_killed_run),
    Row("cleanup: job has stopped", URGENT, faults.suspended_job),
    Row("worker: deleted", URGENT, faults.deleted_worker),
    Row("api: orphaned", URGENT, faults.orphan),
    Row("2 more objects: out of sync", URGENT, faults.much_drift),
    Row("honeydue-api: image is missing", WARNING, faults.lost_image),
    Row("Redis: damaged file", WARNING, faults.redis_logs("damaged file: its end is missing")),
    Row("Redis: started empty", WARNING, faults.redis_logs("empty start: nothing to copy")),
    # Pulumi's state, the history and the stack file
    Row("Pulumi's state: empty", URGENT, lambda prod: prod.pulumi.resources.clear()),
    Row("Pulumi's state: tainted", WARNING, faults.taint),
    Row("Pulumi's state: stale", URGENT, faults.stale_state),
    Row("a Pulumi update: unfinished", WARNING, lambda prod: prod.interrupt(resource(SERVER, "a"))),
    Row("`pulumi refresh`: not applied", URGENT, faults.refresh),
    Row("the deploy, revision 2 (bbbbbbb): failed", URGENT, faults.deploy_that("fails")),
    Row("the deploy, revision 2 (bbbbbbb): unfinished", URGENT, faults.deploy_that("is killed")),
    Row("the rebuild, revision 2 (aaaaaaa): unfinished", URGENT, faults.killed_rebuild),
    Row(
        "the rebuild, revision 2 (aaaaaaa): unfinished",
        URGENT,
        faults.together(faults.killed_rebuild, faults.outage(HETZNER)),
    ),
    Row("the services: on different databases", URGENT, faults.half_moved_to(POSTGRES_DB="other")),
    Row(
        "the services: on different database hosts",
        WARNING,
        faults.half_moved_to(DB_HOST="pool.net"),
    ),
    Row("Pulumi.prod.yaml: differs from production", WARNING, faults.setting("release", "bbbbbbb")),
    Row("honeydue:hcloudToken: do not commit", WARNING, faults.setting("hcloudToken", "p" * 64)),
    # Alerts and backups
    Row("alerts: not configured", WARNING, faults.setting("alerts", None)),
    Row("alerts: no heartbeat", WARNING, faults.heartbeat(9)),
    Row("alerts: not delivered", WARNING, faults.heartbeat(0, urgent="HTTP 404")),
    Row("DNS failover: not working", WARNING, faults.rejected_dns_token),
    Row("backups: not deployed", WARNING, add_database),
    Row("the database's backup: late", URGENT, faults.backups(database=(20, 2))),
    Row("the database's restore test: late", URGENT, faults.backups(tested=9)),
    Row("the database's backups: missing", URGENT, faults.backups(database=(0.5,))),
    Row("the database: lost rows", WARNING, faults.backups(lost="people has 0 rows")),
    Row("the secret DSN: wrong password", WARNING, faults.old_database_password),
]
HARMLESS: Final[dict[str, Fault]] = {
    "successful requests": faults.requests(200),
    "stopped by its settings or by the move": faults.no_pods(0, declared=0),
    "a job that has run": faults.cron_job(BACKUP, 0, "Complete"),
    "a running heartbeat": faults.heartbeat(0),
}


@pytest.fixture(autouse=True)
def _healthy(prod: FakeProduction) -> None:
    faults.set_up(prod)


def of_status(prod: FakeProduction) -> dict[str, str]:
    """Run `ops status`, and return the severity of each finding, by its title."""
    return {
        f"{found['about']}: {found['symptom']}": URGENT if found["critical"] else WARNING
        for found in prod.findings()
    }


def of_the_heartbeat(prod: FakeProduction) -> dict[str, str]:
    """Run one round of the heartbeat, and return the same as `of_status`."""
    with serving_redis(prod) as redis, serving_the_host(prod) as url:
        config = MonitorConfig(
            cluster="honeydue",
            stack="prod",
            nodes=NODES,
            deployments=["api"],
            urls=[{"service_name": "api", "url": url}],
            redis=redis,
            has_redis_standby=True,
            expiries=list(list_expiries(prod.stack.history().config, {}, Shell())),
            k3s_support=SUPPORTED_UNTIL,
        )
        problems = Monitor(config, partial(get, prod)).problems(datetime.now(UTC))
    return {
        f"{found.about.replace(url, URL)}: {found.symptom}": URGENT if found.critical else WARNING
        for found in problems
    }


def get(prod: FakeProduction, path: str) -> str:
    """Read from the Kubernetes API. Like the heartbeat's client, this raises urllib's error."""
    response = prod.network.kubernetes(httpx2.Request("GET", f"https://{NODES[0]}{path}"))
    if not response.is_success:
        raise HTTPError(path, response.status_code, "", Message(), BytesIO())
    return response.text


@contextmanager
def serving_redis(prod: FakeProduction) -> Iterator[tuple[str, int]]:
    """Respond to one client with the INFO that status reads through `kubectl`."""

    def respond() -> None:
        connection, _ = server.accept()
        with connection:
            connection.recv(1024)
            connection.sendall((prod.folder / faults.REDIS_INFO).read_bytes())

    with socket.create_server(("127.0.0.1", 0)) as server:
        threading.Thread(target=respond, daemon=True).start()
        yield server.getsockname()


@contextmanager
def serving_the_host(prod: FakeProduction) -> Iterator[str]:
    """Yield a URL on loopback that responds like the public host."""
    if HOST not in prod.network.apps:
        yield "http://127.0.0.1:9/"
        return
    listener = Listener(prod.network.apps[HOST]).start()
    try:
        yield listener.url
    finally:
        listener.stop()


def title(row: Row) -> str:
    return row.title


@pytest.mark.parametrize("row", IN_BOTH, ids=title)
def test_status_and_the_heartbeat_report_the_same(prod: FakeProduction, row: Row) -> None:
    row.fault(prod)
    assert of_status(prod) == {row.title: row.severity}
    assert of_the_heartbeat(prod) == {row.title: row.severity}


@pytest.mark.parametrize("row", IN_THE_HEARTBEAT, ids=title)
def test_the_heartbeat_reports(prod: FakeProduction, row: Row) -> None:
    row.fault(prod)
    assert of_the_heartbeat(prod) == {row.title: row.severity}


@pytest.mark.parametrize("row", IN_STATUS, ids=title)
def test_status_reports(prod: FakeProduction, row: Row) -> None:
    row.fault(prod)
    assert (row.title, row.severity) in of_status(prod).items()


@pytest.mark.parametrize("change", HARMLESS.values(), ids=HARMLESS)
def test_neither_reports_a_healthy_production(prod: FakeProduction, change: Fault) -> None:
    change(prod)
    assert of_status(prod) == {}
    assert of_the_heartbeat(prod) == {}


def test_healthy_backups_are_no_finding(prod: FakeProduction) -> None:
    faults.backups()(prod)
    assert of_status(prod) == {}


def test_only_status_reports_4xx_because_scanners_cause_them(prod: FakeProduction) -> None:
    faults.requests(404)(prod)
    assert of_status(prod) == {"api: most requests are refused": WARNING}
    assert of_the_heartbeat(prod) == {}


def test_status_reports_a_lost_server_only_once(prod: FakeProduction) -> None:
    prod.lose("honeydue-2")
    assert of_status(prod) == {"honeydue-2: lost": URGENT}


def test_status_leaves_a_deleted_deployment_to_its_drift_check(prod: FakeProduction) -> None:
    del prod.cluster.others["deployments/api"]  # It is not in this fake's state.
    assert of_status(prod) == {}
