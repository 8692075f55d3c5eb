"""Each finding of `ops status` that no other fast test shows has a row here.

test_like_the_heartbeat.py has those that the heartbeat reports too.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Final

import pytest
from werkzeug.wrappers import Response

from honeydue.clients.kubernetes.client import NAME
from tests.support.fake_cluster import ago, pod
from tests.support.fake_production import CLOUDFLARE, HOST, REGISTRY, SERVER, FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.fake_pulumi import resource
from tests.support.fake_workloads import Jobs, add_access_log, add_deployment, in_state

Fault = Callable[[FakeProduction], object]
URGENT, WARNING = True, False


def backups(database: tuple[float, ...] = (20, 0.5), tested: float = 2, lost: str = "") -> Fault:
    """Backups were set up a month ago. The bucket has those of these ages in days, and one test."""

    def deploy(prod: FakeProduction) -> None:
        Jobs(prod)
        FakeProgram(prod).up({})
        prod.pulumi.resources.append(
            resource("test:CronJob", "database-backup", created=ago(days=30))
        )
        snapshots = [("/database", days, "") for days in database] + [("/rows", tested, lost)]
        listed = [
            {"short_id": "id", "paths": [path], "time": ago(days=days), "tags": [tag]}
            for path, days, tag in snapshots
        ]
        prod.install_tool("restic", f"echo '{json.dumps(listed)}'")

    return deploy


def unreadable_bucket(prod: FakeProduction) -> None:
    backups()(prod)
    prod.install_tool("restic", "echo wrong password >&2; exit 12")


def undeployed_backups(prod: FakeProduction) -> None:
    Jobs(prod)


def invalid_operator(prod: FakeProduction) -> None:
    prod.edit({"honeydue:operator.apiCidrs": ["nowhere"]})


def cordon(prod: FakeProduction) -> None:
    prod.cluster.listed["honeydue-2"]["spec"] = {"unschedulable": True}


def abandoned_pod(prod: FakeProduction) -> None:
    shell = in_state("shell", "api.run", running={})
    shell["metadata"]["creationTimestamp"] = ago(days=1)
    prod.cluster.pods.append(shell)


def much_drift(prod: FakeProduction) -> None:
    for number in range(7):
        add_deployment(prod, f"service-{number}")["spec"]["replicas"] = 0


def run_api(prod: FakeProduction) -> None:
    digest = (prod.registry / "honeydue-api/aaaaaaa").read_text()
    (container,) = add_deployment(prod, "api")["spec"]["template"]["spec"]["containers"]
    container["image"] = f"{REGISTRY}/admin/honeydue-api@{digest}"


def lost_image(prod: FakeProduction) -> None:
    run_api(prod)
    (prod.registry / "honeydue-api/aaaaaaa").unlink()


def registry_outage(prod: FakeProduction) -> None:
    run_api(prod)
    del prod.network.apps[REGISTRY]


def empty_redis(prod: FakeProduction) -> None:
    redis = in_state("redis", "redis", running={"startedAt": ago(days=0.1)})
    redis["metadata"]["creationTimestamp"] = ago(days=0.1)
    prod.cluster.pods.append(redis)
    prod.cluster.others["redis/log"] = "empty start: there is nothing to copy"
    prod.cluster.others["services/redis"] = {"metadata": {"creationTimestamp": ago(days=30)}}
    prod.install_tool("kubectl", "")


def unwritable_redis(prod: FakeProduction) -> None:
    prod.cluster.pods.append(pod("redis", "honeydue-1", **{NAME: "redis"}))
    info = "maxmemory:9 used_memory:1 mem_not_counted_for_evict:0 maxmemory_policy:noeviction"
    prod.install_tool("kubectl", f"printf '%s\\n' {info} aof_last_write_status:err")


def never_deployed(prod: FakeProduction) -> None:
    prod.lose("honeydue-1", "honeydue-2", "honeydue-3")
    prod.pulumi.resources.clear()


CASES: Final[dict[str, tuple[Fault, bool]]] = {
    "the database's backups: could not be checked": (unreadable_bucket, URGENT),
    "the database's backup: late": (backups(database=(20, 2)), URGENT),
    "the database's restore test: late": (backups(tested=9), URGENT),
    "the database's backups: missing": (backups(database=(0.5,)), URGENT),
    "the database: lost rows": (backups(lost="people has 0 rows"), URGENT),
    "backups: not deployed": (undeployed_backups, WARNING),
    "the firewall: could not be checked": (invalid_operator, WARNING),
    "a Pulumi update: unfinished": (lambda prod: prod.interrupt(resource(SERVER, "new")), WARNING),
    f"https://{HOST}/: no response": (lambda prod: prod.network.apps.pop(HOST), URGENT),
    "Cloudflare's API: could not be checked": (
        lambda prod: prod.network.apps.update({CLOUDFLARE: Response(status=403)}),
        WARNING,
    ),
    "DNS: changed": (lambda prod: prod.park("honeydue-2"), URGENT),
    "honeydue-2: cordoned": (cordon, WARNING),
    "shell: still running": (abandoned_pod, WARNING),
    "2 more objects: out of sync": (much_drift, URGENT),
    "honeydue-api: image is missing": (lost_image, WARNING),
    "the registry: could not be checked": (registry_outage, WARNING),
    "Redis: started empty": (empty_redis, WARNING),
    "Redis: rejects writes": (unwritable_redis, URGENT),
    "the cluster: missing": (never_deployed, URGENT),
}


def findings(prod: FakeProduction) -> dict[str, bool]:
    return {f"{found['about']}: {found['symptom']}": found["critical"] for found in prod.findings()}


@pytest.mark.parametrize("title", CASES)
def test_a_fault_is_reported_with_its_urgency(prod: FakeProduction, title: str) -> None:
    fault, is_urgent = CASES[title]
    add_access_log(prod)
    fault(prod)
    assert (title, is_urgent) in findings(prod).items()


def test_healthy_backups_are_no_finding(prod: FakeProduction) -> None:
    add_access_log(prod)
    backups()(prod)
    assert findings(prod) == {}
