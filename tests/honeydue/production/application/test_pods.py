"""Test pod security, and availability during a rollout, drain or node failure."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest
import yaml

from honeydue.config.models.redis import RedisSettings
from honeydue.config.timeouts import UPLOAD_SECONDS
from honeydue.production.application.redis.manifests import REDIS, redis_deployment, redis_files
from tests.support import sample
from tests.support.declared import declared, pod, selects, workloads
from tests.support.golden import agrees

HOSTS = {"api": "api.myhoneydue.com", "admin": "admin.myhoneydue.com"}
EVERY = ["admin", "api", "redis", "redis-standby", "worker"]
every_workload = pytest.mark.parametrize("name", EVERY)
every_serving_workload = pytest.mark.parametrize("name", sorted(set(EVERY) - {"redis-standby"}))


def test_these_tests_know_every_workload() -> None:
    assert sorted(workloads()) == EVERY


@pytest.mark.parametrize("name", ["api", "redis"])
def test_a_new_version_of_this_program_restarts_no_pod(name: str) -> None:
    """If the change is intended, every installation will restart these pods once."""
    file = Path(__file__).parent / "golden" / f"deployment-{name}.yaml"
    agrees(file, yaml.safe_dump(workloads()[name].inputs))


@every_workload
def test_a_pod_is_non_root_and_read_only_without_api_access(
    name: str,
) -> None:
    spec = pod(workloads()[name])
    assert spec["automountServiceAccountToken"] is False
    assert spec["securityContext"]["runAsNonRoot"]
    assert spec["securityContext"]["runAsUser"] > 0
    for container in spec["containers"]:
        assert container["securityContext"] == {
            "readOnlyRootFilesystem": True,
            "allowPrivilegeEscalation": False,
            "capabilities": {"drop": ["ALL"]},
        }


def test_the_api_server_refuses_all_that_is_not_restricted() -> None:
    """This covers host networking and host paths. A rehearsal shows that our pods pass."""
    labels = declared().one("kubernetes:core/v1:Namespace").inputs["metadata"]["labels"]
    assert labels["pod-security.kubernetes.io/enforce"] == "restricted"


@every_workload
def test_each_service_runs_its_image_by_digest_after_its_dependencies(name: str) -> None:
    workload = workloads()[name]
    (container,) = pod(workload)["containers"]
    place = "public.ecr.aws/docker/library" if "redis" in name else "gitea.treytartt.com/admin"
    assert re.fullmatch(rf"{place}/[a-z0-9:.-]+@sha256:[0-9a-f]{{64}}", container["image"])
    # Only the pod's ConfigMaps, Secrets and PriorityClass have names with these prefixes.
    names = set(re.findall(r'"((?:honeydue|gitea)-[\w-]+)"', json.dumps(pod(workload))))
    urns = {
        resource.inputs["metadata"]["name"]: resource.urn
        for resource in declared()
        if resource.type.endswith((":ConfigMap", ":Secret", ":PriorityClass"))
    }
    assert names <= urns.keys()
    assert {urns[name] for name in names} <= declared().closure(workload)


def test_the_api_starts_behind_its_policies_and_the_others_when_it_is_healthy() -> None:
    by_name, recording = workloads(), declared()
    policies = {
        policy.urn for policy in recording.all("kubernetes:networking.k8s.io/v1:NetworkPolicy")
    }
    assert policies | {by_name["redis"].urn} <= recording.closure(by_name["api"])
    assert all(by_name["api"].urn in by_name[name].depends_on for name in ("worker", "admin"))


def test_each_disruption_budget_selects_the_pods_of_its_own_workload() -> None:
    """Without a selector, a budget protects no pod. With an empty one, it blocks every drain."""
    migrates = sample.with_service("api", preDeploy=["migrate"])
    budgets = {
        budget.inputs["metadata"]["name"]: budget.inputs["spec"].get("selector")
        for budget in declared(migrates).all("PodDisruptionBudget")
    }
    for name in ("admin", "api", "api-pre-deploy", "redis", "worker"):
        assert budgets[name] == {"matchLabels": {"app.kubernetes.io/name": name}}


@every_serving_workload
def test_neither_a_release_nor_a_drain_takes_all_pods_away(name: str) -> None:
    spec = workloads()[name].inputs["spec"]
    budgets = [budget.inputs["spec"] for budget in declared().all("PodDisruptionBudget")]
    (budget,) = (budget for budget in budgets if selects(budget["selector"], name))
    assert budget["unhealthyPodEvictionPolicy"] == "AlwaysAllow"
    if name == "worker":  # with two at once, every mail would be sent twice
        assert spec["strategy"] == {"type": "Recreate"}
        assert budget["minAvailable"] == 0, "or a drain would hang"
    else:
        assert spec["strategy"]["rollingUpdate"] == {"maxUnavailable": 0, "maxSurge": 1}
        assert budget["maxUnavailable"] == 1


@every_workload
def test_a_lost_node_takes_one_replica_away_and_only_for_seconds(name: str) -> None:
    workload = workloads()[name]
    spec = pod(workload)
    assert max(toleration["tolerationSeconds"] for toleration in spec["tolerations"]) <= 10
    assert len(spec["tolerations"]) == 2, "not-ready and unreachable"
    # Any other volume type would be tied to the lost node.
    assert {key for volume in spec["volumes"] for key in volume} <= {
        "name",
        "emptyDir",
        "configMap",
        "secret",
    }
    if workload.inputs["spec"]["replicas"] > 1:
        (spread,) = spec["topologySpreadConstraints"]
        assert (spread["topologyKey"], spread["maxSkew"]) == ("kubernetes.io/hostname", 1)
        assert selects(spread["labelSelector"], name)
        assert spread["matchLabelKeys"] == ["pod-template-hash"], "old pods do not count"
        assert spread["nodeTaintsPolicy"] == "Honor", "nor does a dead node, which has none"


@pytest.mark.gate
def test_a_single_node_gets_the_declared_replicas_and_one_coredns() -> None:
    """A second CoreDNS pod would stay Pending forever."""
    one_node = sample.config("cluster.nodes", [{"name": "honeydue-1"}])
    assert workloads(one_node)["api"].inputs["spec"]["replicas"] == 3
    dns = [
        recording.named("coredns").inputs["spec"]["replicas"]
        for recording in (declared(one_node), declared())
    ]
    assert dns == [1, 3]
    assert "redis-standby" not in workloads(one_node)


@every_serving_workload
def test_probes_spare_a_busy_pod_and_a_terminating_one_finishes_its_requests(name: str) -> None:
    workload = workloads()[name]
    (container,) = pod(workload)["containers"]
    if name == "worker":  # it receives no requests
        assert workload.inputs["spec"]["minReadySeconds"] >= 10
        return
    assert "tcpSocket" in container["livenessProbe"]
    for probe in (container["startupProbe"], container["readinessProbe"]):
        if name != "redis":  # the api refuses a Host that is not in ALLOWED_HOSTS
            assert probe["httpGet"]["httpHeaders"] == [
                {"name": "Host", "value": HOSTS[name]},
                {"name": "X-Forwarded-Proto", "value": "https"},
            ]
    hook = container["lifecycle"]["preStop"]
    waits = REDIS.dns_seconds if name == "redis" else hook["sleep"]["seconds"]
    assert waits >= 5, "Traefik still sends requests"
    longest = UPLOAD_SECONDS if name == "api" else 20
    assert pod(workload)["terminationGracePeriodSeconds"] >= waits + longest


@pytest.mark.parametrize("singleton", [True, False])
def test_only_a_singleton_gets_its_sigterm_at_once(singleton: bool) -> None:
    """Its successor waits for it in a rollout, and runs beside it while a node is drained."""
    change = sample.with_service("worker", port=6060, healthcheck="/health", singleton=singleton)
    (container,) = pod(declared(change).named("workloads-worker"))["containers"]
    assert ("lifecycle" not in container) == singleton


SLOW = sample.with_service("api", startSeconds=3600)


@pytest.mark.parametrize(("changes", "minutes"), [((), 4), ((SLOW,), 60)])
def test_a_migration_may_take_as_long_as_the_settings_say(
    changes: tuple[sample.Change, ...], minutes: int
) -> None:
    """Neither the startup probe nor the progress deadline may cut the migration short."""
    by_name = workloads(*changes)
    (container,) = pod(by_name["api"])["containers"]
    probe = container["startupProbe"]
    kubernetes = by_name["api"].inputs["spec"]["progressDeadlineSeconds"]
    assert 60 * minutes <= probe["failureThreshold"] * probe["periodSeconds"] < kubernetes


def test_two_nodes_are_enough_for_a_release() -> None:
    """Resource requests during a rollout must leave 40% headroom on two nodes.

    Each node has 4 cores and 7700 MiB, of which K3s and Traefik reserve 1.1 cores and 2816 MiB.
    CoreDNS and metrics-server request 350m and 474 MiB.
    """
    cpu, memory = 350, 474
    for name, workload in workloads().items():
        spec = workload.inputs["spec"]
        pods = spec["replicas"]
        # Redis has finished its rollout before its standby and the services begin theirs.
        if spec["strategy"]["type"] == "RollingUpdate" and name != "redis":
            pods += 1
        for container in pod(workload)["containers"]:
            requests, limits = (container["resources"][key] for key in ("requests", "limits"))
            assert limits == {"memory": requests["memory"]}, "no pod is throttled, or evicted"
            cpu += pods * int(requests["cpu"].removesuffix("m"))
            memory += pods * int(requests["memory"].removesuffix("Mi"))
    assert cpu <= 0.6 * 2 * (4000 - 1100)
    assert memory <= 0.6 * 2 * (7700 - 2816)


def test_a_full_redis_deletes_no_lock_of_the_queue_and_can_rewrite_its_file() -> None:
    """Every policy except noeviction evicts locks, and a task without its lock runs twice."""
    assert "maxmemory-policy noeviction\n" in redis_files(RedisSettings())["redis.conf"]
    own = RedisSettings(memory="2Gi", eviction_policy="allkeys-lru")
    assert "maxmemory 2048mb\nmaxmemory-policy allkeys-lru\n" in redis_files(own)["redis.conf"]
    assert "'limits': {'memory': '3072Mi'}" in str(redis_deployment(own, config="", secret=""))


@pytest.mark.gate
def test_a_managed_redis_needs_only_the_settings_in_the_book() -> None:
    changes = [sample.with_service(name, calls=[], egress=[6380]) for name in ("api", "worker")]
    changes.append(sample.config("secrets.REDIS_URL", "rediss://:password@redis.vendor.net:6380"))
    assert sorted(workloads(*changes)) == ["admin", "api", "worker"]
    settings = sample.settings(*changes)
    assert "REDIS_URL" in settings.secret_variables_of(settings.services["worker"])
