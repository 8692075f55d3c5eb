from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from honeydue.clients.cluster import Cluster, Node
from honeydue.clients.kubernetes import Response
from honeydue.errors import UnreachableError
from honeydue.kubernetes import access, chart_job
from rehearsal.clouds.cloudflare import FakeCloudflare
from rehearsal.clouds.http import Listener
from tests.support import sample
from tests.support.hetzner_cloud import Running, running


class UnreachableCluster(Cluster):
    def __init__(self) -> None:
        pass

    def nodes(self) -> dict[str, Node]:
        raise UnreachableError("nobody answers")

    def try_request(self, *_: Any, **__: Any) -> Response:
        return Response(0, "no response")


async def nothing(*_: object, **__: object) -> dict[str, Any]:
    return {}


@pytest.fixture(autouse=True)
def _vendors(hetzner: Running, cloudflare: FakeCloudflare, monkeypatch: pytest.MonkeyPatch) -> None:
    """Point the program at empty fake vendors. The cluster is unreachable."""
    assert hetzner
    assert cloudflare
    monkeypatch.setattr(access, "Cluster", lambda *_: UnreachableCluster())
    monkeypatch.setattr(chart_job, "wait", nothing)


@pytest.fixture
def cloudflare(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeCloudflare]:
    dns = sample.CONFIG["dns"]
    cloud = FakeCloudflare(tmp_path / "cloudflare.json", None, {dns["zoneId"]: dns["zone"]})
    listener = Listener(cloud.wsgi_app).start()
    monkeypatch.setenv("CLOUDFLARE_BASE_URL", f"{listener.url}/client/v4")
    yield cloud
    listener.stop()


@pytest.fixture
def hetzner(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Running]:
    """Provide the fake Hetzner API that previews query."""
    with running(tmp_path, token=sample.CONFIG["hcloudToken"]) as cloud:
        cloud.session.headers["Authorization"] = f"Bearer {sample.CONFIG['hcloudToken']}"
        monkeypatch.setenv("HCLOUD_ENDPOINT", cloud.endpoint)
        yield cloud
