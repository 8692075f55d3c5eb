from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from honeydue.cloudflare.zone import Zone
from honeydue.errors import NoAnswerError
from honeydue.hetzner import joining, node_pool, preflight
from honeydue.hetzner.preflight import Project
from honeydue.k3s import access
from honeydue.k3s.cluster import Cluster, Node
from honeydue.kubernetes import chart_job
from honeydue.kubernetes.client import Answer
from tests.clouds.hetzner_cloud import Running, running
from tests.settings import sample


class Silent(Cluster):
    def __init__(self) -> None:
        pass

    def nodes(self) -> dict[str, Node]:
        raise NoAnswerError("nobody answers")

    def ask(self, *_: Any) -> Answer:
        return Answer(0, "no answer")


async def nothing(*_: object, **__: object) -> dict[str, Any]:
    return {}


async def no_servers(*_: object) -> Project:
    return Project(frozenset(), {})


@pytest.fixture(autouse=True)
def _nothing_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    """The program asks the cluster and Hetzner what runs. Here nobody is to be asked."""
    monkeypatch.setattr(access, "Cluster", lambda *_: Silent())
    monkeypatch.setattr(node_pool, "_project", no_servers)
    monkeypatch.setattr(preflight, "describe_new", nothing)
    monkeypatch.setattr(joining, "wait", nothing)
    monkeypatch.setattr(chart_job, "wait", nothing)
    monkeypatch.setattr(Zone, "_warn_of_other_hosts", nothing)


@pytest.fixture
def hetzner(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Running]:
    """The rehearsal's stand-in, as a preview asks it."""
    with running(tmp_path, token=sample.CONFIG["hcloudToken"]) as cloud:
        cloud.session.headers["Authorization"] = f"Bearer {sample.CONFIG['hcloudToken']}"
        monkeypatch.setenv("HCLOUD_ENDPOINT", cloud.endpoint)
        yield cloud
