"""Test which pods and nodes a drain or a removal leaves alone."""

from __future__ import annotations

from collections.abc import Container
from itertools import count

import httpx2
import pytest
from lightkube.resources.apps_v1 import Deployment
from lightkube.resources.core_v1 import Pod

from honeydue.clients.kubernetes import draining
from honeydue.clients.kubernetes.client import HANDS_OVER, NAMESPACE, SYSTEM
from honeydue.errors import NodeError
from tests.support.fake_api import FakeApi

DAEMON = {"namespace": SYSTEM, "ownerReferences": [{"kind": "DaemonSet"}]}


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> FakeApi:
    cluster = FakeApi()
    cluster.own_the_clock(monkeypatch)
    return cluster


def add_redis(cluster: FakeApi, node: str) -> None:
    cluster.add(Deployment, "redis")
    cluster.add_pod("redis-1", "redis", node, metadata={"labels": {HANDS_OVER: "true"}})


def test_a_drain_evicts_only_the_nodes_running_pods_and_stops_its_traefik_last(
    cluster: FakeApi,
) -> None:
    for number in (1, 2):
        cluster.add(Deployment, f"api-{number}")
        cluster.add_pod(f"api-{number}", "api", f"honeydue-{number}")
        cluster.add_pod(f"traefik-{number}", "traefik", f"honeydue-{number}", metadata=DAEMON)
    cluster.add_pod("coredns", "coredns", metadata={"namespace": SYSTEM})
    cluster.add_pod("daemon", "daemon", metadata=DAEMON)
    cluster.add_pod("failed-job", "cleanup", status={"phase": "Failed"})
    add_redis(cluster, "honeydue-2")
    before = cluster.snapshot()
    draining.drain(cluster, "honeydue-1")
    assert cluster.changed_since(before) == {"api-1", "coredns", "traefik-1"}
    assert cluster.requests[-1][1].endswith("/traefik-1")
    assert [node.name for node in cluster.nodes().values() if node.cordoned] == ["honeydue-1"]


def test_a_pod_that_its_budget_protects_is_never_deleted_and_keeps_its_traefik(
    cluster: FakeApi,
) -> None:
    cluster.add_pod("api-1", "api")
    cluster.add_pod("traefik-1", "traefik", metadata=DAEMON)
    cluster.evictable = lambda _: False
    cluster.later[3] = lambda: cluster.skip(3600)
    before = cluster.snapshot()
    with pytest.raises(NodeError):
        draining.drain(cluster, "honeydue-1")
    assert cluster.changed_since(before) == set()


def test_redis_is_never_evicted_and_a_drain_fails_until_a_rollout_has_moved_it(
    cluster: FakeApi,
) -> None:
    add_redis(cluster, "honeydue-1")
    cluster.add_pod("api-1", "api")
    cluster.later[3] = lambda: cluster.skip(3600)
    before = cluster.snapshot()
    with pytest.raises(NodeError, match="redis-1"):
        draining.drain(cluster, "honeydue-1")
    assert cluster.changed_since(before) == {"redis"}
    assert cluster.requests[-1][1].endswith("/deployments/redis?fieldManager=kubectl-rollout")
    cluster.later[cluster.clock + 3] = lambda: cluster.discard(Pod, "redis-1")
    draining.drain(cluster, "honeydue-1")
    assert cluster.names(Pod) == set()


def test_redis_keeps_its_pod_and_volume_on_the_only_node(cluster: FakeApi) -> None:
    cluster.listed = {"honeydue-1": cluster.listed["honeydue-1"]}
    add_redis(cluster, "honeydue-1")
    before = cluster.snapshot()
    draining.drain(cluster, "honeydue-1")
    assert cluster.changed_since(before) == set()


def test_a_terminating_traefik_may_finish_and_its_successor_is_kept(cluster: FakeApi) -> None:
    terminating = {**DAEMON, "deletionTimestamp": "2027-01-01T00:00:00Z"}
    cluster.add_pod("old", "traefik", metadata=terminating)
    cluster.later = {
        3: lambda: cluster.add_pod("new", "traefik", metadata=DAEMON),
        9: lambda: cluster.discard(Pod, "old", SYSTEM),
    }
    draining.terminate_traefik(cluster, "honeydue-1")
    assert (cluster.clock, cluster.names(Pod, SYSTEM)) == (9, {"new"})


def test_a_removal_that_cannot_be_confirmed_is_an_error(cluster: FakeApi) -> None:
    for name in cluster.listed:
        cluster.lose(name)
    with pytest.raises(NodeError):
        cluster.remove("honeydue-2")


def test_no_manager_is_taken_down_while_etcds_members_are_unknown(cluster: FakeApi) -> None:
    """A member without a Node would otherwise be missing from the count."""
    cluster.unresponsive.add("/db/info")
    cluster.later[3] = lambda: cluster.skip(3600)
    with pytest.raises(NodeError):
        cluster.require_quorum_without("honeydue-1", leaves=True)


class StuckMember(FakeApi):
    """honeydue-4 never leaves etcd. Its member list responds with `status`, or times out if 0."""

    status = 0
    readable: Container[int] = ()
    """The numbers of the requests for that list which succeed."""

    def __post_init__(self) -> None:
        super().__post_init__()
        self._numbers = count()

    def _respond(self, request: httpx2.Request) -> httpx2.Response:
        self.members["honeydue-4"] = "honeydue-4-0a1b2c3d"
        if request.url.path != "/db/info" or next(self._numbers) in self.readable:
            return super()._respond(request)
        if not self.status:
            raise httpx2.ReadTimeout("")
        return httpx2.Response(self.status)


@pytest.mark.parametrize("status", [0, 500, 503])
@pytest.mark.parametrize("readable", [range(0), range(1), range(2), range(3)], ids=str)
def test_a_member_is_not_taken_for_removed_when_its_list_becomes_unreadable(
    monkeypatch: pytest.MonkeyPatch, status: int, readable: range
) -> None:
    cluster = StuckMember()
    cluster.own_the_clock(monkeypatch)
    cluster.status, cluster.readable = status, readable
    cluster.later[6] = lambda: cluster.skip(3600)
    with pytest.raises(NodeError, match="member list could not be read"):
        cluster.remove("honeydue-4")


@pytest.mark.parametrize("status", [401, 403, 404])
def test_without_access_to_the_member_list_a_node_is_removed_with_its_object(status: int) -> None:
    cluster = StuckMember()
    cluster.status = status
    said: list[str] = []
    cluster.require_quorum_without("honeydue-2", said.append, leaves=True)
    cluster.remove("honeydue-2", said.append)
    assert sum(f"etcd's member list returned {status}" in line for line in said) == 2
    assert "honeydue-2" not in cluster.nodes()


RUNNING: dict[str, object] = {"state": {"running": {}}}
DONE = {"state": {"terminated": {"exitCode": 0}}}


def waits(reason: str) -> dict[str, object]:
    return {"state": {"waiting": {"reason": reason}}}


@pytest.mark.parametrize(
    ("dump", "store", "namespace", "is_kept"),
    [
        (RUNNING, waits("PodInitializing"), NAMESPACE, True),
        (DONE, waits("PodInitializing"), NAMESPACE, True),
        (DONE, RUNNING, NAMESPACE, True),
        (DONE, waits("ImagePullBackOff"), NAMESPACE, False),
        (waits("PodInitializing"), waits("PodInitializing"), NAMESPACE, False),
        (waits("CreateContainerConfigError"), waits("PodInitializing"), NAMESPACE, False),
        (RUNNING, waits("PodInitializing"), SYSTEM, False),
    ],
    ids=["dumps", "between steps", "stores", "stuck", "not started", "cannot start", "of K3s"],
)
def test_a_drain_waits_only_for_a_job_of_ours_that_is_at_work(
    cluster: FakeApi, dump: object, store: object, namespace: str, is_kept: bool
) -> None:
    about = {"namespace": namespace, "ownerReferences": [{"kind": "Job", "name": "backup"}]}
    status = {"phase": "Pending", "initContainerStatuses": [dump], "containerStatuses": [store]}
    backup = cluster.add_pod("backup-1", "database", metadata=about, status=status)
    cluster.later[30] = lambda: backup.update(status={"phase": "Succeeded"})
    draining.drain(cluster, "honeydue-1")
    assert (cluster.clock >= 30, "backup-1" in cluster.names(Pod, namespace)) == (is_kept, is_kept)


def test_a_job_that_starts_while_redis_moves_is_not_evicted(cluster: FakeApi) -> None:
    add_redis(cluster, "honeydue-1")
    about = {"ownerReferences": [{"kind": "Job", "name": "cleanup-29"}]}
    job = cluster.add_pod("cleanup-29-x", "cleanup", metadata=about, status={"phase": "Pending"})
    cluster.later = {
        3: lambda: job.update(status={"phase": "Running"}),
        6: lambda: cluster.discard(Pod, "redis-1"),
        9: lambda: cluster.skip(3600),
    }
    with pytest.raises(NodeError, match=r"delete job cleanup-29$"):
        draining.drain(cluster, "honeydue-1")
    assert cluster.names(Pod) == {"cleanup-29-x"}
