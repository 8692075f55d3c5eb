"""A deploy fails, and is put back, if its pods leave another service without room for good."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import httpx2
import pytest
from lightkube.resources.core_v1 import Pod

from honeydue.config.operation import NO_VERIFY, Deploy, Operation, Rebuild
from honeydue.errors import OpsError
from honeydue.local.local_files import POD_LOGS, local_folder
from tests.support import sample
from tests.support.fake_cluster import ago, node
from tests.support.fake_rollout import LOG, FakeRollout
from tests.support.program import cluster_with, rerun, run
from tests.support.sample import config, with_service

pytestmark = pytest.mark.usefixtures("vendors")

LARGER: Final = with_service("api", memory="3Gi")
UNVERIFIED: Final = Deploy(skipped=[NO_VERIFY])
FULL: Final = "0/3 nodes are available: 3 Insufficient memory."


class FullNodes:
    """A production whose worker has a node only while `has_room` returns True."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.cluster = cluster = cluster_with(run())
        cluster.listed = {f"honeydue-{number}": node(f"honeydue-{number}") for number in (1, 2, 3)}
        self.has_room: Callable[[], bool] = lambda: self.memory_of_api == "512Mi"
        self._monkeypatch = monkeypatch
        self._had_room = True
        answer = cluster._object, cluster._collection
        monkeypatch.setattr(cluster, "_object", self._scheduling_before(answer[0]))
        monkeypatch.setattr(cluster, "_collection", self._scheduling_before(answer[1]))

    @property
    def memory_of_api(self) -> str:
        (container,) = self.cluster.api.spec["template"]["spec"]["containers"]
        return str(container["resources"]["requests"]["memory"])

    @property
    def is_worker_up(self) -> bool:
        return bool(self.cluster.deployments["worker"].ready_pods())

    def up(self, *changes: sample.Change, operation: Operation | None = UNVERIFIED) -> None:
        rerun(self._monkeypatch, *changes, state=run(), operation=operation, cluster=self.cluster)

    def _scheduling_before(
        self, answer: Callable[..., httpx2.Response]
    ) -> Callable[..., httpx2.Response]:
        def respond(*arguments: object) -> httpx2.Response:
            self._schedule()
            return answer(*arguments)

        return respond

    def _schedule(self) -> None:
        cluster, has_room = self.cluster, self.has_room()
        worker = cluster.deployments["worker"]
        if has_room != self._had_room or (not has_room and self.is_worker_up):
            worker.make_all_pods("works" if has_room else "never-ready")
            for replicas in (0, 1):  # An eviction replaces the pod, in the same generation.
                worker.spec["replicas"] = replicas
                worker.reconcile()
        self._had_room = has_room
        for name in cluster.names(Pod):
            if name.startswith("worker-") and not has_room:
                pod = cluster.stored(Pod, name)
                pod["spec"].pop("nodeName", None)
                unschedulable = {"type": "PodScheduled", "status": "False", "message": FULL}
                pod["status"] = {"phase": "Pending", "conditions": [unschedulable]}


@pytest.fixture
def production(monkeypatch: pytest.MonkeyPatch) -> FullNodes:
    return FullNodes(monkeypatch)


def test_plain_pulumi_up_puts_api_back_and_keeps_the_log_of_the_evicted_worker(
    production: FullNodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(NO_VERIFY, "1")
    (evicted,) = [name for name in production.cluster.names(Pod) if name.startswith("worker-")]
    container = {"name": "worker", "image": "worker:1", "imageID": "", "ready": True}
    status = production.cluster.stored(Pod, evicted)["status"]
    status["containerStatuses"] = [container | {"restartCount": 0}]
    with pytest.raises(OpsError) as error:
        production.up(LARGER, operation=None)
    text = str(error.value)
    assert text.startswith("this release leaves no room on the nodes for a pod of worker\n")
    assert FULL in text
    assert "The deploy failed. Production runs revision 1" in text
    assert "DOWN" not in text
    assert production.memory_of_api == "512Mi"
    assert production.is_worker_up
    saved = "".join(file.read_text() for file in local_folder().glob(f"*{POD_LOGS}"))
    assert LOG in saved.partition(f"=== pod {evicted},")[2].partition("=== pod")[0]


def test_a_displaced_worker_with_new_code_fails_long_before_its_rollout_would_time_out(
    production: FullNodes,
) -> None:
    with pytest.raises(OpsError, match="no room on the nodes for a pod of worker"):
        production.up(LARGER, config("release", "bbbbbbb"))
    assert production.cluster.clock < 300
    assert production.is_worker_up


def add_an_uploading_pod(cluster: FakeRollout) -> None:
    about = {"deletionTimestamp": ago(seconds=0)}
    cluster.add_pod("uploading", "api", metadata=about, spec={"terminationGracePeriodSeconds": 300})


def test_a_deploy_waits_for_the_room_that_an_old_pod_will_free(production: FullNodes) -> None:
    cluster = production.cluster
    cluster.when["api is rolling out"] = lambda: add_an_uploading_pod(cluster)
    cluster.later[200] = lambda: cluster.discard(Pod, "uploading")
    production.has_room = lambda: "uploading" not in cluster.names(Pod)
    production.up(LARGER)
    assert production.memory_of_api == "3Gi"
    assert production.is_worker_up


def test_a_pod_that_never_exits_does_not_hold_the_deploy_for_ever(production: FullNodes) -> None:
    add_an_uploading_pod(production.cluster)
    with pytest.raises(OpsError, match="no room"):
        production.up(LARGER)


def test_the_release_is_kept_while_a_node_is_down(production: FullNodes) -> None:
    production.cluster.lose("honeydue-3")
    production.up(LARGER)
    assert (production.memory_of_api, production.is_worker_up) == ("3Gi", False)


def test_a_deploy_is_not_blamed_for_a_worker_that_had_no_room_before(production: FullNodes) -> None:
    production.has_room = lambda: False
    production.up(with_service("api", memory="400Mi"))
    assert production.memory_of_api == "400Mi"


def test_a_rebuild_is_never_undone_for_a_lack_of_room(production: FullNodes) -> None:
    production.up(LARGER, operation=Rebuild(from_file=True))
    assert (production.memory_of_api, production.is_worker_up) == ("3Gi", False)
