"""Test node maintenance with an in-memory cluster and a fake Hetzner API.

tests/e2e/test_nodes.py uses a real cluster.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import nullcontext
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from lightkube.resources.core_v1 import ConfigMap

from honeydue.clients.kubernetes.client import NAME
from honeydue.errors import OpsError
from honeydue.k3s.releases import CARRIED
from ops.cluster import node_steps
from ops.cluster.losses import Losses
from ops.cluster.maintenance import create_plan, unfinished
from ops.cluster.node_steps import Maintenance
from ops.commands import nodes
from ops.commands.nodes import replace, restart, upgrade
from ops.pulumi.settings import K3S, StackSettings
from rehearsal.clouds.k3s import RELEASES
from tests.support.fake_cluster import HEALTHY, NO_RESPONSE, FakeCluster, node, pod
from tests.support.fake_stack import FakeStack
from tests.support.hetzner_cloud import BASE, TOKEN, Running, running

NODES = ["honeydue-1", "honeydue-2", "honeydue-3"]
LOG = """\
2026-11-03 06:21:10 status half-configured linux-image-6.8.0-88-generic:amd64 6.8.0-88.89
2026-11-03 06:21:11 status installed linux-image-6.8.0-88-generic:amd64 6.8.0-88.89
2026-12-02 06:14:40 status installed linux-image-6.8.0-90-generic:amd64 6.8.0-90.91
2026-12-02 06:14:41 status installed linux-image-virtual:amd64 6.8.0-90.91
2026-12-02 06:15:02 status not-installed linux-image-6.8.0-87-generic:amd64 <none>
"""
"""A dpkg log in the format of Ubuntu 24.04."""


class Lab:
    """A fake cluster of three healthy managers. `events` records node events in order."""

    def __init__(self, hetzner: Running, folder: Path) -> None:
        self.events: list[str] = []
        self.applied: dict[str, Any] = {}
        """The infrastructure that a rollback would apply."""
        self.fake_cluster, self.hetzner = FakeCluster(), hetzner
        for name in NODES:
            hetzner.request("POST", "/servers", {"name": name, **BASE})
        hetzner.datacenter.reboot.side_effect = lambda machine: self.start("reboots", machine.name)
        hetzner.datacenter.start.side_effect = lambda machine: self.start("is new", machine.name)
        self.stack = FakeStack(folder)
        self.stack.settings.set("honeydue:hcloudToken", TOKEN)
        self.stack.settings.set(K3S, str(CARRIED))
        self.stack.settings.set("docker:registryAuth", None)
        self.stack.api = self.fake_cluster
        self.stack.engine = mock.Mock(
            planned_outputs=lambda _: {
                "userData": dict.fromkeys(NODES, self.stack.settings.get(K3S))
            }
        )

    def start(self, how: str, name: str) -> None:
        self.events.append(f"{name} {how}")
        self.fake_cluster.listed[name] = node(name)
        self.fake_cluster.listed[name]["status"]["nodeInfo"]["bootID"] = f"after {len(self.events)}"


@pytest.fixture
def lab(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Lab]:
    with running(tmp_path) as hetzner:
        fixture = Lab(hetzner, tmp_path)
        without_users: set[str] = set()

        def switch_traffic(_: Maintenance, name: str, *, serves: bool) -> None:
            if serves and not fixture.fake_cluster.nodes()[name].cordoned:
                fixture.events.append(f"{name} takes pods")
            if serves or name not in without_users:
                fixture.events.append(f"{name} {'has' if serves else 'loses'} its users")
            if serves:
                without_users.discard(name)
            else:
                without_users.add(name)

        monkeypatch.setenv("HCLOUD_ENDPOINT", hetzner.endpoint)
        monkeypatch.setenv("HONEYDUE_K3S", hetzner.endpoint.replace("/v1", "/_rehearsal"))
        monkeypatch.setattr(StackSettings, "reveal", lambda _, text: text)
        monkeypatch.setattr(Losses, "of", lambda _: Losses(NODES))
        monkeypatch.setattr(nodes, "acquire_lock", lambda *_: nullcontext())
        monkeypatch.setattr(nodes, "break_cluster_lock", lambda *_, **__: None)
        monkeypatch.setattr(nodes, "note_applied", lambda _, change: fixture.applied.update(change))
        fixture.fake_cluster.own_the_clock(monkeypatch)
        monkeypatch.setattr(Maintenance, "_route_traffic", switch_traffic)
        yield fixture


RESTORED = ["honeydue-1 takes pods", "honeydue-1 has its users"]


def events_of(name: str, how: str) -> list[str]:
    return [f"{name} {event}" for event in ("loses its users", how, "takes pods", "has its users")]


def test_a_restart_reboots_one_node_after_the_other(lab: Lab) -> None:
    assert restart(lab.stack, yes=True)
    assert lab.events == [event for name in NODES for event in events_of(name, "reboots")]
    assert unfinished(lab.fake_cluster) is None


def test_killed_restart_resumes_and_reboots_no_node_twice(
    lab: Lab, monkeypatch: pytest.MonkeyPatch
) -> None:
    def killed(*_: object) -> None:
        raise KeyboardInterrupt

    with monkeypatch.context() as once:
        once.setattr(Maintenance, "_return_to_service", killed)
        with pytest.raises(KeyboardInterrupt):
            restart(lab.stack, yes=True)
    with pytest.raises(OpsError, match="first: ops nodes restart"):
        upgrade(lab.stack, yes=True)
    assert restart(lab.stack, yes=True)
    assert lab.events == [event for name in NODES for event in events_of(name, "reboots")]


@pytest.mark.parametrize("command", [restart, replace])
@pytest.mark.parametrize("has_stale_pod", [True, False])
def test_a_node_gets_traffic_only_once_traefik_is_ready_after_boot(
    lab: Lab, monkeypatch: pytest.MonkeyPatch, command: Callable[..., bool], has_stale_pod: bool
) -> None:
    """A Ready node does not imply that Traefik is ready.

    The kubelet may not have updated the pod's status since the last boot, or the DaemonSet may not
    have created the pod yet.
    """
    cluster, boot = lab.fake_cluster, lab.start
    cluster.others["daemonsets/traefik"] = {"kind": "DaemonSet"}

    def add_traefik(name: str) -> None:
        cluster.pods.append(pod(name, "honeydue-1", "DaemonSet", **{NAME: "traefik"}))

    def become_ready() -> None:
        add_traefik("traefik-new")
        lab.events.append("Traefik is ready")

    def start(how: str, name: str) -> None:
        boot(how, name)
        if has_stale_pod:
            add_traefik("traefik-stale")
        cluster.later = {cluster.clock + 20: become_ready}

    monkeypatch.setattr(lab, "start", start)
    assert command(lab.stack, "honeydue-1", yes=True)
    assert lab.events[-3:] == ["Traefik is ready", *RESTORED]


def test_a_resumed_restart_does_not_terminate_a_serving_traefik(
    lab: Lab, monkeypatch: pytest.MonkeyPatch
) -> None:
    patch = lab.fake_cluster.patch

    def killed_at_the_plan(kind: Any, *args: Any, **fields: Any) -> None:
        if kind is ConfigMap:
            raise KeyboardInterrupt
        patch(kind, *args, **fields)

    with monkeypatch.context() as once:
        once.setattr(lab.fake_cluster, "patch", killed_at_the_plan)
        with pytest.raises(KeyboardInterrupt):
            restart(lab.stack, "honeydue-1", yes=True)
    lab.events.clear()
    monkeypatch.setattr(lab.fake_cluster, "terminate_traefik", lab.events.append)
    assert restart(lab.stack, "honeydue-1", yes=True)
    assert lab.events == ["honeydue-1 loses its users", "honeydue-1", *RESTORED]


def test_traffic_returns_to_a_node_that_cannot_be_drained(lab: Lab) -> None:
    lab.fake_cluster.pods = [pod("api", "honeydue-1")]
    lab.fake_cluster.evictable = lambda _: False
    with pytest.raises(OpsError, match="honeydue-1 cannot be drained: api"):
        restart(lab.stack, yes=True)
    assert lab.events == ["honeydue-1 loses its users", *RESTORED]
    assert unfinished(lab.fake_cluster) is None


def test_maintenance_refuses_a_node_that_the_quorum_needs(lab: Lab) -> None:
    lab.fake_cluster.health["honeydue-3"] = NO_RESPONSE
    with pytest.raises(
        OpsError, match=r"honeydue-1 cannot be taken down(.|\n)*honeydue-3: no response"
    ):
        restart(lab.stack, "honeydue-1", yes=True)
    assert lab.events == RESTORED
    lab.events.clear()
    lab.fake_cluster.health["honeydue-3"] = HEALTHY
    assert replace(lab.stack, "honeydue-3", yes=True)
    assert lab.events == events_of("honeydue-3", "is new")
    with pytest.raises(OpsError, match="there is no node honeydue-9"):
        replace(lab.stack, "honeydue-9", yes=True)


def test_an_upgrade_rebuilds_for_k3s_and_ubuntu_and_reboots_for_a_kernel(
    lab: Lab, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Maintenance, "_log", lambda _, name: LOG if name == "honeydue-2" else "")
    for name in NODES[1:]:
        lab.fake_cluster.listed[name]["status"]["nodeInfo"]["kernelVersion"] = "6.8.0-88-generic"
    lab.fake_cluster.listed["honeydue-1"]["status"]["nodeInfo"]["kubeletVersion"] = "v1.33.1+k3s1"
    at = Maintenance(lab.stack)
    assert at.pending_updates(lab.fake_cluster.nodes()) == {
        "honeydue-1": ("rebuild", f"K3s {CARRIED.version}"),
        "honeydue-2": ("reboot", "kernel 6.8.0-90"),
    }
    monkeypatch.setattr(node_steps, "NODE_IMAGE", "ubuntu-26.04")
    assert at.pending_updates(lab.fake_cluster.nodes())["honeydue-3"] == ("rebuild", "ubuntu-26.04")


def test_an_upgrade_writes_the_newest_release_with_its_own_checksum(
    lab: Lab, capsys: pytest.CaptureFixture[str]
) -> None:
    assert upgrade(lab.stack, yes=True)
    assert lab.events == []
    assert upgrade(lab.stack, "v1.37", yes=True)
    assert lab.stack.settings.written()["honeydue:k3s"] == f"v1.37.2+k3s1@sha256:{'37' * 32}"
    assert lab.applied == {"honeydue:k3s": lab.stack.settings.written()["honeydue:k3s"]}
    assert lab.events == [event for name in NODES for event in events_of(name, "is new")]
    assert "is untested" in capsys.readouterr().out


def test_no_node_is_drained_for_a_k3s_that_it_could_not_install(
    lab: Lab, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(RELEASES, "v1.36.7+k3s1", "")
    monkeypatch.delitem(RELEASES, "v1.37.2+k3s1")
    for version, message in (("v1.38", "too far"), ("v1.37", "no release"), ("", "no checksum")):
        with pytest.raises(OpsError, match=message):
            upgrade(lab.stack, version, yes=True)
    lab.stack.settings.set("honeydue:k3s", f"v1.36.5+k3s1@sha256:{CARRIED.sha256}")
    with pytest.raises(OpsError, match=RELEASES["v1.36.5+k3s1"]):
        replace(lab.stack, "honeydue-1", yes=True)
    assert lab.events == []


@pytest.mark.parametrize("unreachable", ["HONEYDUE_K3S", "HONEYDUE_REGISTRY"])
def test_rebuild_of_a_node_refuses_while_its_downloads_are_unavailable(
    lab: Lab, monkeypatch: pytest.MonkeyPatch, unreachable: str
) -> None:
    lab.stack.settings.set(
        "docker:registryAuth", [{"address": "gitea", "username": "a", "password": "b"}]
    )
    lab.fake_cluster.others["deployments/api"] = {
        "image": f"gitea/a/honeydue-api@sha256:{'0' * 64}"
    }
    monkeypatch.setenv(unreachable, "http://127.0.0.1:1")
    with pytest.raises(OpsError, match="no server was reinstalled"):
        replace(lab.stack, "honeydue-1", yes=True)
    assert lab.events == []


def test_maintenance_skips_a_node_that_was_removed_from_the_settings(lab: Lab) -> None:
    create_plan(lab.fake_cluster, "upgrade", {"honeydue-1": "rebuild 1", "honeydue-4": "rebuild 4"})
    lab.hetzner.request("POST", "/servers", {"name": "honeydue-4", **BASE})
    lab.events.clear()
    assert upgrade(lab.stack, yes=True)
    assert lab.events == events_of("honeydue-1", "is new")


def test_only_one_of_two_operators_begins_a_maintenance(lab: Lab) -> None:
    create_plan(lab.fake_cluster, "restart", {"honeydue-1": "reboot 1"})
    with pytest.raises(OpsError):
        create_plan(lab.fake_cluster, "restart", {"honeydue-1": "reboot 1"})


def test_a_misspelt_node_is_reported_with_the_valid_names(lab: Lab) -> None:
    with pytest.raises(OpsError, match="choose one of honeydue-1"):
        replace(lab.stack, "honeydue2", yes=True)
    assert lab.events == []
