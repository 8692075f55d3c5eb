"""When etcd can do without a node, and how one leaves the cluster."""

from __future__ import annotations

import ssl
from pathlib import Path
from typing import Any

import pytest
from werkzeug.wrappers import Request, Response

from honeydue.clients import cluster
from honeydue.clients.cluster import Cluster, quorum_problem
from honeydue.clients.kubernetes import Answer
from honeydue.errors import NoAnswerError, NodeError
from honeydue.k3s.kubeconfig import kubeconfig
from rehearsal.clouds.http import Listener
from rehearsal.cluster.certificates import self_signed
from tests.program.fake_cluster import SILENT, World, node, pod


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> World:
    world = World()
    world.own_the_clock(monkeypatch)
    return world


def condition(world: World, name: str, kind: str, status: str) -> None:
    for condition in world.listed[name]["status"]["conditions"]:
        if condition["type"] == kind:
            condition["status"] = status


# --- who is healthy ---


def test_a_manager_is_healthy_only_when_everything_says_so(world: World) -> None:
    assert not any(node.problem for node in world.nodes().values())
    world.health["honeydue-1"] = SILENT  # deleted less than 40 s ago: its Node still says Ready
    world.health["honeydue-2"] = Answer(500, "[-]etcd failed: withheld\n")
    condition(world, "honeydue-3", "EtcdIsVoter", "False")
    world.listed["honeydue-4"] = node("honeydue-4", manager=False)
    condition(world, "honeydue-4", "Ready", "Unknown")
    assert {name: node.problem for name, node in world.nodes().items()} == {
        "honeydue-1": "no answer",
        "honeydue-2": "its API server is not ready: etcd",
        "honeydue-3": "it has no vote in etcd yet",
        "honeydue-4": "it is not Ready",
    }


def test_a_cluster_that_does_not_answer_is_never_taken_for_empty(world: World) -> None:
    world.health = dict.fromkeys(world.listed, SILENT)
    with pytest.raises(NoAnswerError, match=r"honeydue-1: no answer"):
        world.nodes()


# --- what etcd can do without ---


@pytest.mark.parametrize(
    ("managers", "ill", "name", "stops", "leaves"),
    [
        (3, [], 1, True, True),
        (3, [2], 2, True, True),  # a dead one is replaced at once
        (3, [2], 1, False, False),
        (5, [4, 5], 4, True, True),
        (5, [4, 5], 1, False, False),
        (5, [5], 1, True, True),
        (2, [], 1, False, True),  # half way from three to one
        (1, [], 1, True, False),
    ],
)
def test_etcd_keeps_a_majority(
    managers: int, ill: list[int], name: int, *, stops: bool, leaves: bool
) -> None:
    nodes = {
        f"honeydue-{i}": cluster.Node(
            f"honeydue-{i}", manager=True, ready=i not in ill, problem="no answer" * (i in ill)
        )
        for i in range(1, managers + 1)
    }
    nodes["honeydue-9"] = cluster.Node("honeydue-9", manager=False, ready=False, problem="gone")
    assert (quorum_problem(nodes, f"honeydue-{name}", leaves=False) == "") == stops
    assert (quorum_problem(nodes, f"honeydue-{name}", leaves=True) == "") == leaves
    assert quorum_problem(nodes, "honeydue-9", leaves=True) == "", "a worker has no vote"


def test_a_manager_waits_for_another_one_that_is_starting(world: World) -> None:
    world.health["honeydue-2"] = SILENT
    world.later = {30.0: world.health.clear}
    world.must_do_without("honeydue-1", leaves=False)
    assert 30.0 <= world.clock < 35.0
    world.health["honeydue-2"] = SILENT
    with pytest.raises(NodeError, match=r"no majority without it\. honeydue-2: no answer"):
        world.must_do_without("honeydue-1", leaves=False)


# --- leaving ---


def test_an_emptied_node_has_no_pod_of_a_service_and_a_new_traefik(world: World) -> None:
    traefik = {"app.kubernetes.io/name": "traefik"}
    world.pods = [
        pod("api-1", "honeydue-1"),
        pod("api-2", "honeydue-2"),
        pod("traefik-1", "honeydue-1", "DaemonSet", **traefik),
    ]
    needed = {"api-1"}  # its service has too few others just now
    world.evictable = lambda name: name not in needed
    world.later = {20.0: needed.clear}
    world.empty("honeydue-1")
    assert world.clock >= 20.0
    assert [pod["metadata"]["name"] for pod in world.pods] == ["api-2"]
    assert world.asked[0] == (
        "PATCH",
        "/api/v1/nodes/honeydue-1",
        {"spec": {"unschedulable": True}},
    )
    needed.add("api-2")
    with pytest.raises(NodeError, match="honeydue-2 cannot be drained: api-2"):
        world.empty("honeydue-2")


def test_a_dead_member_of_etcd_without_a_node_is_seen_and_removed(world: World) -> None:
    """K3s drops the member of a Node that is deleted, so it is given one."""
    world.members = {"honeydue-4": "honeydue-4-0a1b2c3d"}
    member = world.nodes()["honeydue-4"]
    assert (member.manager, member.problem) == (True, "it is a member of etcd, and no node")
    world.remove("honeydue-4")
    made: dict[str, Any] = next(body for method, _, body in world.asked if method == "POST")
    assert made["metadata"]["annotations"] == {
        "etcd.k3s.cattle.io/node-name": "honeydue-4-0a1b2c3d",
        "etcd.k3s.cattle.io/node-address": "10.10.1.14",
    }
    assert "honeydue-4" not in world.nodes()


# --- on the wire ---


@Request.application
def anybody(_: Request) -> Response:
    return Response("{}")


def test_an_api_server_of_another_ca_is_not_believed(tmp_path: Path) -> None:
    certificate, key = self_signed("127.0.0.1", ca=True)
    files = tmp_path / "crt", tmp_path / "key"
    for file, pem in zip(files, (certificate, key), strict=True):
        file.write_bytes(pem)
    serving = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    serving.load_cert_chain(*files)
    listener = Listener(anybody, tls=serving).start()
    ours = self_signed("ours", ca=True)[0].decode()
    login: Any = {"user": "me", "certificate": certificate.decode(), "key": key.decode()}
    text = kubeconfig(servers={"honeydue-1": "127.0.0.1"}, server_ca=ours, **login)
    answer = Cluster(text.replace(":6443", f":{listener.port}")).ask("GET", "/api/v1/nodes")
    listener.stop()
    assert answer == Answer(0, "honeydue-1: its certificate is another cluster's")
