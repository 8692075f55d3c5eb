"""The faults that the tests of `ops status` inject into a healthy production."""

from __future__ import annotations

import json
from collections.abc import Callable
from copy import deepcopy
from datetime import UTC, datetime, timedelta
from typing import Any, Final

import httpx2
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding
from werkzeug.wrappers import Response

from honeydue.advice import format_fix
from honeydue.clients.kubernetes.client import CLIENT_NAME, FIELD_OWNER, HEARTBEAT, NAME, NAMESPACE
from honeydue.config.operation import Rebuild
from honeydue.health.findings import Finding
from honeydue.health.pods import DECLARED
from honeydue.ops.pulumi.backend import UpdateSummary
from honeydue.production.alerts.failover import explain_failover_problem
from honeydue.production.application.annotations import CHANGED_BY
from honeydue.production.hetzner.outage import DISCARDED
from rehearsal.cluster.certificates import sign
from tests.support import releases
from tests.support.fake_cluster import NO_RESPONSE, ago, pod
from tests.support.fake_production import CONFIG, HOST, NODES, REGISTRY, FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.fake_pulumi import resource, secure
from tests.support.fake_workloads import (
    Jobs,
    add_access_log,
    add_deployment,
    in_state,
    log_requests,
)

Fault = Callable[[FakeProduction], object]
REDIS_INFO: Final = "redis-info"
"""The file in the production's folder that has Redis's response to INFO."""
_DATABASE: Final = {"DB_HOST": "db.vendor.net", "POSTGRES_DB": "app"}


def set_up(prod: FakeProduction) -> None:
    """Add Traefik, api, and Redis with its standby, all of them healthy."""
    add_access_log(prod)
    for name, node in (("api", 1), ("redis", 1), ("redis-standby", 2)):
        about = {"name": name, "namespace": NAMESPACE, "annotations": {DECLARED: '{"replicas": 1}'}}
        prod.cluster.others[f"deployments/{name}"] = {
            "metadata": about,
            "spec": {"replicas": 1, "selector": {}, "template": {}},
            "status": {"readyReplicas": 1},
        }
        running = pod(name, f"honeydue-{node}", **{NAME: name})
        running["metadata"]["creationTimestamp"] = ago(hours=1)
        prod.cluster.pods.append(running)
    pod_of(prod, "api")["status"]["podIP"] = "10.42.0.5"
    log_requests(prod, 50)
    redis_info()(prod)
    prod.install_tool("kubectl", f"cat '{prod.folder / REDIS_INFO}'")


def pod_of(prod: FakeProduction, name: str) -> Any:
    return next(item for item in prod.cluster.pods if item["metadata"]["name"] == name)


def together(*faults: Fault) -> Fault:
    return lambda prod: [fault(prod) for fault in faults]


def setting(path: str, value: object) -> Fault:
    return lambda prod: prod.edit({f"honeydue:{path}": value})


def outage(host: str) -> Fault:
    return lambda prod: prod.network.apps.pop(host)


def responds(host: str, status: int, headers: dict[str, str] | None = None) -> Fault:
    return lambda prod: prod.network.apps.update({host: Response(status=status, headers=headers)})


def forbidden(path: str) -> Fault:
    """The Kubernetes API denies the requests whose path ends with this."""
    name = path.rpartition("/")[2]

    def deny(prod: FakeProduction) -> None:
        def respond(request: httpx2.Request) -> httpx2.Response:
            if request.url.path.endswith(path):
                return httpx2.Response(403, json={"message": f"{name} is forbidden"})
            return prod.cluster.respond(request)

        prod.network.kubernetes = respond

    return deny


# Servers and nodes


def unreachable_cluster(prod: FakeProduction) -> None:
    prod.cluster.health = dict.fromkeys(NODES, NO_RESPONSE)


def never_deployed(prod: FakeProduction) -> None:
    prod.lose(*NODES)
    prod.pulumi.resources.clear()


def half_rebuilt(prod: FakeProduction) -> None:
    nodes_in_the_state(prod)[DISCARDED] = True


def new_server(prod: FakeProduction) -> None:
    nodes_in_the_state(prod)["joined"]["honeydue-2"] = "0"


def nodes_in_the_state(prod: FakeProduction) -> Any:
    (nodes,) = (entry for entry in prod.pulumi.resources if entry["type"].endswith(":Nodes"))
    return nodes["outputs"]


def crashed_and_parked(prod: FakeProduction) -> None:
    prod.crash("honeydue-2")
    prod.park("honeydue-2")


def cordon(prod: FakeProduction) -> None:
    prod.cluster.listed["honeydue-2"]["spec"] = {"unschedulable": True}


def maintenance(verb: str) -> Fault:
    plan = {"verb": verb, "honeydue-1": "rebuild 1"}
    return lambda prod: prod.add_config_map("node-maintenance", plan)


def node_event(reason: str) -> Fault:
    def record(prod: FakeProduction) -> None:
        prod.cluster.others[f"events/{reason}"] = {
            "metadata": {"name": reason},
            "involvedObject": {"name": "honeydue-2"},
            "reason": reason,
            "lastTimestamp": ago(minutes=1),
        }

    return record


def disk_pressure(prod: FakeProduction) -> None:
    conditions = prod.cluster.listed["honeydue-2"]["status"]["conditions"]
    conditions.append({"type": "DiskPressure", "status": "True"})


def old_node(prod: FakeProduction) -> None:
    prod.cluster.listed["honeydue-2"]["metadata"]["creationTimestamp"] = ago(days=61)


def old_k3s(prod: FakeProduction) -> None:
    prod.cluster.listed["honeydue-2"]["status"]["nodeInfo"]["kubeletVersion"] = "v1.28.1+k3s1"


def full_disks(prod: FakeProduction) -> None:
    disk = {"capacityBytes": 80e9, "availableBytes": 16e9}
    prod.cluster.others["stats/summary"] = json.dumps({"node": {"fs": disk}})


def full_memory(prod: FakeProduction) -> None:
    memory = {"workingSetBytes": 7.6e9, "availableBytes": 0.4e9}
    prod.cluster.others["stats/summary"] = json.dumps({"node": {"memory": memory}})


def large_etcd(prod: FakeProduction) -> None:
    size = 'apiserver_storage_size_bytes{storage_cluster_id="etcd-0"} 1.3e+09'
    prod.cluster.others["/metrics"] = size


def old_traefik(prod: FakeProduction) -> None:
    numbers = {"desiredNumberScheduled": 3, "numberReady": 3, "updatedNumberScheduled": 2}
    prod.cluster.others["daemonsets/traefik"] = {"metadata": {"name": "traefik"}, "status": numbers}


def deleted_traefik(prod: FakeProduction) -> None:
    """The state has its configuration, but the cluster has neither its DaemonSet nor its pods."""
    prod.pulumi.resources.append(
        resource("kubernetes:helm.cattle.io/v1:HelmChartConfig", "traefik")
    )
    no_traefik(prod)


# The firewall, DNS and the zone


def open_port(prod: FakeProduction) -> None:
    rule = {"direction": "in", "protocol": "tcp", "port": "22", "source_ips": ["0.0.0.0/0"]}
    path = f"/v1/firewalls/{prod.all('firewalls')['honeydue']['id']}/actions/set_rules"
    prod.clouds.request("POST", path, rules=[rule])


def edited_record(prod: FakeProduction) -> None:
    with prod.clouds.cloudflare.store.transaction() as state:
        state["records"][prod.pulumi.named("honeydue-2-a")["id"]]["content"] = "192.0.2.66"


def wrong_ssl_mode(prod: FakeProduction) -> None:
    with prod.clouds.cloudflare.store.transaction() as state:
        state["settings"][prod.setting("honeydue:dns.zoneId")]["ssl"]["value"] = "flexible"
    responds(HOST, 521)(prod)


def managed_zone(prod: FakeProduction) -> None:
    prod.pulumi.resources.append(resource("cloudflare:index/zoneSetting:ZoneSetting", "ssl"))


# Pods and requests


def requests(status: int, seconds: float = 0.1, clients: int = 9) -> Fault:
    """155 of 205 requests have this status and duration."""
    return lambda prod: log_requests(prod, 155, status=status, seconds=seconds, clients=clients)


def kills(name: str, count: int, reason: str = "OOMKilled", lived: int = 10) -> Fault:
    def kill(prod: FakeProduction) -> None:
        last = {
            "reason": reason,
            "exitCode": 1,
            "startedAt": ago(seconds=60 + lived),
            "finishedAt": ago(seconds=60),
        }
        container = {"ready": True, "restartCount": count, "lastState": {"terminated": last}}
        container["state"] = {"running": {"startedAt": ago(seconds=50)}}
        pod_of(prod, name)["status"]["containerStatuses"] = [container]

    return kill


def eviction(prod: FakeProduction) -> None:
    pod_of(prod, "api")["status"] = {"phase": "Failed", "reason": "Evicted"}


def crash_loop(name: str, namespace: str = NAMESPACE) -> Fault:
    def add_pod(prod: FakeProduction) -> None:
        crashed = in_state(f"{name}-2", name, waiting={"reason": "CrashLoopBackOff"})
        crashed["metadata"] |= {"namespace": namespace, "creationTimestamp": ago(hours=1)}
        prod.cluster.pods.append(crashed)

    return add_pod


def no_pods(replicas: int, declared: int) -> Fault:
    def stop(prod: FakeProduction) -> None:
        api = prod.cluster.others["deployments/api"]
        api["metadata"]["annotations"][DECLARED] = json.dumps({"replicas": declared})
        api["spec"]["replicas"], api["status"] = replicas, {}
        prod.cluster.pods.remove(pod_of(prod, "api"))

    return stop


def canary(prod: FakeProduction) -> None:
    api = prod.cluster.others["deployments/api"]
    api["spec"]["paused"] = True
    ours = {"manager": CLIENT_NAME, "fieldsV1": {"f:spec": {"f:paused": {}}}}
    api["metadata"]["managedFields"] = [ours]


def no_traefik(prod: FakeProduction) -> None:
    prod.cluster.pods.remove(pod_of(prod, "traefik"))


def abandoned_pod(prod: FakeProduction) -> None:
    shell = in_state("shell", "api.run", running={})
    shell["metadata"]["creationTimestamp"] = ago(days=1)
    prod.cluster.pods.append(shell)


def cron_job(name: str, hours_ago: float, condition: str) -> Fault:
    """The last run of a nightly job started then, and has this condition."""

    def run(prod: FakeProduction) -> None:
        prod.cluster.others[f"cronjobs/{name}"] = {
            "metadata": {"name": name, "creationTimestamp": ago(days=9)},
            "spec": {"schedule": "0 3 * * *"},
            "status": {"lastScheduleTime": ago(hours=hours_ago)},
        }
        about = {"name": "run", "uid": "run", "labels": {NAME: name}}
        prod.cluster.others["jobs/run"] = {
            "metadata": about | {"creationTimestamp": ago(hours=hours_ago)},
            "status": {"conditions": [{"type": condition, "status": "True"}]},
        }

    return run


def failed_scheduled_service(prod: FakeProduction) -> None:
    FakeProgram(prod).up({"services.cleanup": {"build": {}, "schedule": "0 3 * * *"}})
    cron_job("cleanup", 0, "Failed")(prod)


# Drift and images


def edited_worker(**spec: object) -> Fault:
    return lambda prod: add_deployment(prod, "worker")["spec"].update(spec)


def deleted_worker(prod: FakeProduction) -> None:
    add_deployment(prod, "worker")
    del prod.cluster.others["deployments/worker"]


def scaled_by_a_killed_run(prod: FakeProduction) -> None:
    worker = add_deployment(prod, "worker")
    worker["spec"]["replicas"] = 5
    ours = {"manager": CLIENT_NAME, "fieldsV1": {"f:spec": {"f:replicas": {}}}}
    worker["metadata"]["managedFields"] = [ours]


def suspended_job(prod: FakeProduction) -> None:
    cron_job("cleanup", 0, "Complete")(prod)
    live = prod.cluster.others["cronjobs/cleanup"]
    live |= {"apiVersion": "batch/v1", "kind": "CronJob"}
    live["spec"] |= {"jobTemplate": {}, "suspend": False}
    prod.pulumi.resources.append(resource("kubernetes:batch/v1:CronJob", "cleanup", deepcopy(live)))
    discovery = {"kind": "CronJob", "name": "cronjobs", "namespaced": True}
    prod.cluster.others["batch/v1"] = {"resources": [discovery]}
    live["spec"]["suspend"] = True


def orphan(prod: FakeProduction) -> None:
    """A killed run has created api, but has not recorded it in the state."""
    add_deployment(prod, "worker")
    prod.cluster.others["deployments/api"]["metadata"]["managedFields"] = [{"manager": FIELD_OWNER}]


def much_drift(prod: FakeProduction) -> None:
    for number in range(7):
        add_deployment(prod, f"service-{number}")["spec"]["replicas"] = 0


def built_image(prod: FakeProduction) -> None:
    digest = (prod.registry / "honeydue-api/aaaaaaa").read_text()
    (container,) = add_deployment(prod, "api")["spec"]["template"]["spec"]["containers"]
    container["image"] = f"{REGISTRY}/admin/honeydue-api@{digest}"


def lost_image(prod: FakeProduction) -> None:
    built_image(prod)
    (prod.registry / "honeydue-api/aaaaaaa").unlink()


# Redis


def redis_info(**changes: object) -> Fault:
    healthy = {
        "maxmemory": 100,
        "used_memory": 50,
        "mem_not_counted_for_evict": 0,
        "maxmemory_policy": "noeviction",
        "aof_last_write_status": "ok",
        "slave0": "state=online,offset=7,lag=0",
        "master_repl_offset": 7,
    }
    info = "".join(f"{name}:{value}\r\n" for name, value in (healthy | changes).items())
    return lambda prod: (prod.folder / REDIS_INFO).write_text(f"{info}# Keyspace\r\n")


def truncated_info(prod: FakeProduction) -> None:
    file = prod.folder / REDIS_INFO
    file.write_text(file.read_text().partition("slave0")[0])


def failing_kubectl(prod: FakeProduction) -> None:
    prod.install_tool("kubectl", f"cat '{prod.folder / REDIS_INFO}'; exit 1")


def unresponsive_redis(prod: FakeProduction) -> None:
    (prod.folder / REDIS_INFO).write_text("")


def standby_beside_redis(prod: FakeProduction) -> None:
    pod_of(prod, "redis-standby")["spec"]["nodeName"] = "honeydue-1"


def redis_logs(line: str) -> Fault:
    """A Redis pod that has replaced an earlier one logs this line as it starts."""

    def start(prod: FakeProduction) -> None:
        container = {"ready": True, "state": {"running": {"startedAt": ago(hours=1)}}}
        pod_of(prod, "redis")["status"]["containerStatuses"] = [container]
        prod.cluster.others["redis/log"] = line
        prod.cluster.others["services/redis"] = {"metadata": {"creationTimestamp": ago(days=30)}}

    return start


# Pulumi's state and the history


def unreachable_backend(prod: FakeProduction) -> None:
    prod.pulumi.is_offline = lambda: True


def taint(prod: FakeProduction) -> None:
    prod.pulumi.resources.append(resource("pulumi:providers:kubernetes", "cluster", taint=True))


def stale_state(prod: FakeProduction) -> None:
    prod.cluster.others["deployments/api"]["metadata"]["annotations"][CHANGED_BY] = "9"


def refresh(prod: FakeProduction) -> None:
    changes: Any = {"update": 1}
    prod.pulumi.history = [
        UpdateSummary(
            "refresh", datetime.now(UTC), "", {}, {}, "succeeded", resource_changes=changes
        )
    ]


def deploy_that(end: releases.End, **edits: object) -> Fault:
    def deploy(prod: FakeProduction) -> None:
        before = releases.Production(prod.stack.history())
        config = releases.edited(CONFIG, {"release": "bbbbbbb"} | edits)
        prod.set_history(before.run(before.plan(config), end).history)

    return deploy


def killed_rebuild(prod: FakeProduction) -> None:
    before = releases.Production(prod.stack.history())
    prod.set_history(before.run(before.plan_for(Rebuild(), CONFIG), "is killed").history)


def half_moved_to(**database: str) -> Fault:
    """A deploy that changes these settings of the database has replaced only some of api's pods."""

    def deploy(prod: FakeProduction) -> None:
        deploy_that("passes", environment=_DATABASE)(prod)
        deploy_that("is killed", environment=_DATABASE | database)(prod)
        for revision in ("2", "3"):
            about = {"name": f"api-{revision}", "namespace": NAMESPACE, "labels": {NAME: "api"}}
            prod.cluster.others[f"replicasets/api-{revision}"] = {
                "metadata": about | {"annotations": {CHANGED_BY: revision}},
                "spec": {"replicas": 1},
            }

    return deploy


# Alerts, backups and certificates


def expiring_database_ca(prod: FakeProduction) -> None:
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.now(UTC)
    certificate = sign(
        key,
        key.public_key(),
        subject=x509.Name.from_rfc4514_string("CN=vendor"),
        lifetime=(now, now + timedelta(days=30)),
        uses=["key_cert_sign"],
    )
    ca = certificate.public_bytes(Encoding.PEM).decode()
    database = {"backups": False, "ca": ca}
    FakeProgram(prod).up({"database": database})


def deploy_alerts(prod: FakeProduction) -> None:
    urls = {
        "urgentUrl": "https://hc-ping.com/s3cret-a",
        "warningUrl": "https://hc-ping.com/s3cret-b",
    }
    FakeProgram(prod).up({"alerts": {name: secure(url) for name, url in urls.items()}})
    running = pod(HEARTBEAT, "honeydue-1")
    running["metadata"] |= {"namespace": HEARTBEAT, "creationTimestamp": ago(hours=1)}
    prod.cluster.pods.append(running)


def log_round(
    prod: FakeProduction, minutes_ago: float, *problems: Finding, **undelivered: str
) -> None:
    logged = [
        [item.about, item.symptom, item.cause, format_fix(item.fix), False, ""] for item in problems
    ]
    entry = {"time": ago(minutes=minutes_ago), "problems": logged, "undelivered": undelivered}
    prod.cluster.others[f"{HEARTBEAT}/log"] = json.dumps(entry)


def rejected_dns_token(prod: FakeProduction) -> None:
    deploy_alerts(prod)
    log_round(prod, 0, explain_failover_problem("HTTP 403"))


def heartbeat(minutes_ago: float, **undelivered: str) -> Fault:
    """Alerts are deployed, and the heartbeat has logged its last round then."""
    return together(deploy_alerts, lambda prod: log_round(prod, minutes_ago, **undelivered))


def backups(database: tuple[float, ...] = (20, 0.5), tested: float = 2, lost: str = "") -> Fault:
    """Backups were set up a month ago. The bucket has those of these ages in days, and one test."""

    def deploy(prod: FakeProduction) -> None:
        Jobs(prod)
        FakeProgram(prod).up({})
        prod.pulumi.resources.append(
            resource("kubernetes:batch/v1:CronJob", "database-backup", created=ago(days=30))
        )
        snapshots = [("/database", days, "") for days in database] + [("/rows", tested, lost)]
        listed = [
            {"id": "id", "paths": [path], "time": ago(days=days), "tags": [tag]}
            for path, days, tag in snapshots
        ]
        prod.install_tool("restic", f"echo '{json.dumps(listed)}'")

    return deploy


def old_database_password(prod: FakeProduction) -> None:
    prod.edit({"honeydue:secrets.DSN": secure("postgres://app:the-old-one@db.vendor.net/app")})
    backups()(prod)


def unreadable_bucket(prod: FakeProduction) -> None:
    backups()(prod)
    prod.install_tool("restic", "echo wrong password >&2; exit 12")
